package doctor

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/bucketurl"
)

const (
	// requestTimeout bounds one request, and so one race.
	requestTimeout = 15 * time.Second
	// cleanupTime bounds the removal of what was made.
	cleanupTime = time.Minute
	// manyAtOnce is the concurrency of requests that are not being measured.
	manyAtOnce = 16
	// largeBytes is the size of a full fragment, smallBytes that of one with an
	// entry of 1 KiB.
	largeBytes = RawObjectBytesMax
	smallBytes = 1344
)

// Options sets the extent of an examination. Its zero value is a thorough one.
type Options struct {
	// Rounds is how many keys are raced for. Zero means 250.
	Rounds int
	// Each is how many creates of a key one process sends at once. Zero means 2;
	// 4, if there is no crew.
	Each int
	// Crew are other processes that take part in races. None: only this one.
	Crew []*Crew
	// Keys is how many objects are created to be listed. Zero means 1,100: more
	// than S3 and GCS put into one answer.
	Keys int
	// Large is how many races use objects of 8 MiB. Zero means 6.
	Large int
	// SpeedTime bounds each of the eight measurements of speed. Zero means 3 s;
	// negative: there are none.
	SpeedTime time.Duration
	// large is how many bytes a large object has, in tests. Zero means 8 MiB.
	large int
	// journal is set by ExamineJournal.
	journal bool
	// Progress, if not nil, is called with the current step.
	Progress func(what string, done, of int)
}

func (o Options) withDefaults() Options {
	for _, x := range []struct {
		p    *int
		zero int
	}{{&o.Rounds, 250}, {&o.Keys, 1100}, {&o.Large, 6}, {&o.large, largeBytes}} {
		if *x.p <= 0 {
			*x.p = x.zero
		}
	}
	if o.Each <= 0 {
		o.Each = 2
		if len(o.Crew) == 0 {
			o.Each = 4
		}
	}
	if o.SpeedTime == 0 {
		o.SpeedTime = 3 * time.Second
	}
	if o.Progress == nil {
		o.Progress = func(string, int, int) {}
	}
	return o
}

// exam is one examination.
type exam struct {
	opts   Options
	bucket *blobstore.Bucket
	raw    blobstore.Raw
	prefix string // of all keys
	report *Report

	checkTime time.Duration // the limit of one check; 0: none
	stalled   bool          // a check has run out of time
	step      string        // how far the current check is

	made    map[string]bool   // keys of objects that may be there
	owners  map[string]string // the winner of each race, by key; "": no object
	refused []int             // the sizes of the objects that were created a second time
}

// Examine tests a store. An error means that the store is unusable, or that ctx ended before anything was found. A
// promise that was not tested, because ctx ended or requests failed, is unclear in the report. Examine removes its
// objects even after ctx has ended, and the report names what it could not remove.
//
// If ctx has a deadline, each check gets only a part of the time, and is unclear if
// that runs out.
func Examine(ctx context.Context, bucket *blobstore.Bucket, opts Options) (*Report, error) {
	if err := blobstore.RequireSorted(bucket); err != nil {
		return nil, err
	}
	opts = opts.withDefaults()
	// This view does not hedge. A hedged create could bring a deleted object back, and would hide the store's latency.
	bucket = bucket.Background()
	x := &exam{
		opts: opts, bucket: bucket, raw: bucket.Raw(), prefix: ScratchPrefix + "doctor-" + strings.ToLower(rand.Text()) + "/",
		report: &Report{Bucket: bucket.URL(), Processes: 1 + len(opts.Crew)},
		made:   make(map[string]bool), owners: make(map[string]string),
		checkTime: checkTime(ctx),
	}
	start := time.Now()
	var err error
	if overdue := x.limited(ctx, func(ctx context.Context) { err = x.access(ctx) }); overdue != nil && err != nil {
		err = fmt.Errorf("%w: %w", overdue, err)
	}
	if err == nil {
		x.promises(ctx)
		x.report.Clock = clockOf(bucket)
		if !x.stalled {
			measure := x.speeds
			if opts.journal {
				measure = x.journalSpeed
			}
			_ = x.limited(ctx, measure) // the report has those that were measured
			x.report.Signing = signingOf(bucket, x.report.Speeds)
		}
	}
	x.report.Left = x.remove(ctx)
	if x.report.Left == "" {
		x.report.Left = x.removeDirs()
	}
	x.report.Result = x.report.Verdict()
	x.report.Seconds = time.Since(start).Seconds()
	if err != nil {
		return nil, fmt.Errorf("bucket %s can't be used: %w", bucket.URL(), err)
	}
	return x.report, nil
}

// removeDirs removes the directories that deletes leave in a file:// bucket, and says what is left.
// No other program uses the examination's prefix.
func (x *exam) removeDirs() string {
	dir := bucketurl.Dir(x.bucket.URL())
	if dir == "" {
		return ""
	}
	if err := os.RemoveAll(filepath.Join(dir, x.prefix)); err != nil {
		return fmt.Sprintf("empty directories under %s: %v", x.prefix, err)
	}
	return ""
}

// promises tests all promises, the most important one first.
func (x *exam) promises(ctx context.Context) {
	x.test(ctx, "one-winner", "of several creates of one key at the same time, one succeeds", x.oneWinner)
	x.test(ctx, "one-winner-8mib", "the same for objects of 8 MiB", x.oneWinnerLarge)
	x.test(ctx, "refuses", "a create of a key that is there is refused, and says so", x.refuses)
	x.test(ctx, "keeps", "a second create leaves the existing object unchanged", x.keeps)
	x.test(ctx, "whole", "an object appears whole, or not at all", x.whole)
	x.test(ctx, "read-after-create", "an object can be read as soon as it was created", x.readAfterCreate)
	x.test(ctx, "ranges", "any range can be read; past the end there is nothing", x.ranges)
	x.test(ctx, "list-after-create", "an object is listed as soon as it was created", x.listAfterCreate)
	if x.opts.journal {
		x.test(ctx, "list-race", "a listing has every key that exists throughout, while others come and go", x.listRace)
	} else {
		x.test(ctx, "list-order", "listings are whole, and in the order of the keys' bytes", x.listOrder)
	}
	x.test(ctx, "delete", "what was deleted is gone", x.deletes)
	x.test(ctx, "stays", "what was created is the same at the end", x.stays)
}

// test runs the test of one promise, and records its finding.
func (x *exam) test(ctx context.Context, promise, what string, test func(ctx context.Context) (seen string, err error)) {
	f := Finding{Promise: promise, What: what, Verdict: Unclear}
	x.progress(what, 0, 0)
	err := error(&unclearError{"not tested: the time was over"})
	began := ctx.Err() == nil
	var overdue error
	if began {
		overdue = x.limited(ctx, func(ctx context.Context) { f.Seen, err = test(ctx) })
	}
	broken, isBroken := errors.AsType[*brokenError](err)
	switch {
	case err == nil:
		f.Verdict = Kept
	case isBroken:
		f.Verdict, f.Seen = Broken, broken.saw
	case overdue != nil:
		f.Seen = overdue.Error()
	case began && ctx.Err() != nil:
		f.Seen = "not tested to the end: the time was over"
	default:
		f.Seen = err.Error()
	}
	x.report.Findings = append(x.report.Findings, f)
}

// access checks that the store is usable at all. It tests no promise.
func (x *exam) access(ctx context.Context) error {
	x.progress("create a first object", 0, 0)
	key := x.key("first")
	if _, _, err := x.bucket.ReadRange(ctx, key, 0, 1); !errors.Is(err, fs.ErrNotExist) {
		if err == nil {
			err = errors.New("an object that was never created can be read")
		}
		return err
	}
	first := body(key, smallBytes)
	err := tries(ctx, func() error { return x.once(ctx, key, first) })
	if errors.Is(err, fs.ErrExist) { // an attempt whose reply was lost
		return nil
	}
	return err
}

// key makes a key, and records it for removal. It is not safe for concurrent use.
func (x *exam) key(format string, args ...any) string {
	key := x.prefix + fmt.Sprintf(format, args...)
	x.made[key] = true
	return key
}

// remove removes what was made, and says what is left; "": nothing.
func (x *exam) remove(ctx context.Context) string {
	x.progress("remove what was made", 0, 0)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTime)
	defer cancel()
	keys := make([]string, 0, len(x.made))
	for key := range x.made {
		keys = append(keys, key)
	}
	err := each(ctx, keys, func(ctx context.Context, key string) error { return x.bucket.Delete(ctx, key) })
	if _, lerr := SweepScratch(ctx, x.bucket, x.prefix, manyAtOnce); err == nil {
		err = lerr
	}
	if err != nil {
		return fmt.Sprintf("not all objects below %s could be removed: %v", x.prefix, err)
	}
	return ""
}
