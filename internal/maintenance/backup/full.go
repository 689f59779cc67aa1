package backup

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/gc/collect"
	"github.com/wpd-io/wpd/segment"
)

// fullPoll is how often a create that waits asks the bucket for the reason.
const fullPoll = time.Second

// recordsBytes is more than a run needs for its probe and its records, which an Outlook leaves out.
const recordsBytes = 64 << 10

// FullError means that the target has no space for a run. The copy still has its last one, if it had any.
type FullError struct {
	Err error // the store's; it matches syscall.ENOSPC or syscall.EDQUOT
	// Damaged names an object whose loss kept the run from deleting older ones. It may be empty.
	Damaged string
	// NoRun says that no run has committed to the target yet.
	NoRun bool
	// OlderRuns is how many runs the copy keeps besides its last one.
	OlderRuns uint64
	// DeletedRuns is how many runs this one has deleted to make room.
	DeletedRuns uint64
	Outlook
}

func (e *FullError) Error() string {
	text := fmt.Sprintf("the backup's disk is full, or its bucket has reached its quota: %v; ", e.Err)
	if e.NoRun {
		return text + "the target holds no complete run yet"
	}
	if e.DeletedRuns > 0 {
		text += fmt.Sprintf("this run has deleted %d of the older runs, which did not make room; ", e.DeletedRuns)
	}
	if e.Futile() {
		text += fmt.Sprintf("the run lacks about %d KiB, and all older runs together would free only %d KiB, so they stay; ", (e.Lacks+1023)/1024, e.Freeable/1024)
	}
	text += "the copy keeps its last run"
	if e.Damaged != "" {
		text += fmt.Sprintf(", and older objects too, because %s is lost and they may be the last copy of its entries", e.Damaged)
	}
	return text
}

func (e *FullError) Unwrap() error { return e.Err }

// describeFull adds to a *FullError what the copy has left. It returns other errors as they are.
func (c *Config) describeFull(ctx context.Context, err error) error {
	full, ok := errors.AsType[*FullError](err)
	if !ok {
		return err
	}
	last, failure := usableRecord(ctx, c.Target)
	switch {
	case failure != nil:
		return errors.Join(err, failure)
	case last == nil || last.Backup == nil:
		full.NoRun = true
	case last.History != nil:
		full.OlderRuns = max(last.History.Runs, 1) - 1
	}
	return err
}

func isFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// limitedTarget fails with a *FullError where a bucket would wait for space without end.
type limitedTarget struct{ Target }

func (t limitedTarget) Probe(ctx context.Context) error { return markFull(t.Target.Probe(ctx)) }

func (t limitedTarget) Create(ctx context.Context, key string, parts ...[]byte) error {
	bucket, retries := t.Target.(interface{ CreateFailure() error })
	if !retries {
		return markFull(t.Target.Create(ctx, key, parts...))
	}
	creating, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		tick := time.NewTicker(fullPoll)
		defer tick.Stop()
		for {
			select {
			case <-creating.Done():
				return
			case <-tick.C:
				if err := bucket.CreateFailure(); isFull(err) {
					cancel(&FullError{Err: err})
				}
			}
		}
	}()
	err := t.Target.Create(creating, key, parts...)
	if full, ok := errors.AsType[*FullError](context.Cause(creating)); ok && err != nil {
		return full
	}
	return err
}

func markFull(err error) error {
	if isFull(err) {
		return &FullError{Err: err}
	}
	return err
}

// freed is what makeRoom has deleted.
type freed struct {
	collect.Result
	runs    uint64
	damaged string // see FullError.Damaged
	more    bool   // the copy has the default period, and more old runs than were to be dropped
}

func (f *freed) add(r collect.Result) {
	f.Objects += r.Objects
	f.Bytes += r.Bytes
}

// runWithRoom makes a run. While the target is full, it deletes what may go, and makes another. That is first what has
// expired. Under the default period, the oldest runs follow if that can make room. Their number doubles, because each
// attempt waits for space.
func (c *Config) runWithRoom(ctx context.Context) (*Report, error) {
	report, err := c.runOnce(ctx)
	total := freed{more: true}
	var outlook Outlook
	var dropped uint64 // the bytes that were deleted since the outlook
	for drop := 0; report == nil; drop = max(2*drop, 1) {
		full, ok := errors.AsType[*FullError](err)
		if !ok {
			return nil, err
		}
		full = &FullError{Err: full.Err, Damaged: total.damaged, DeletedRuns: total.runs}
		if drop == 1 {
			var failure error
			if outlook, failure = c.outlook(ctx); failure != nil {
				return nil, errors.Join(full, fmt.Errorf("measure old runs: %w", failure))
			}
			full.Outlook = outlook
			dropped = 0
		}
		spaceGoesElsewhere := drop > 1 && dropped > 2*outlook.Lacks+recordsBytes
		if !total.more || outlook.Futile() || spaceGoesElsewhere {
			return nil, full
		}
		f, failure := c.makeRoom(ctx, drop)
		total.runs += f.runs
		if failure != nil {
			full.DeletedRuns = total.runs
			return nil, errors.Join(full, fmt.Errorf("delete old runs: %w", failure))
		}
		total.add(f.Result)
		total.damaged = f.damaged
		total.more = f.more
		dropped += f.Bytes
		if f.Objects+f.runs > 0 {
			c.Logger.Warn("the target is full, so the run has deleted before its commit", "runs", f.runs, "objects", f.Objects, "bytes", f.Bytes)
			report, err = c.runOnce(ctx)
		}
	}
	report.ExpiredRuns += total.runs
	report.DeletedObjects += total.Objects
	report.DeletedBytes += total.Bytes
	return report, err
}

// sweepLeftovers deletes what failed runs have stored, and the committed one does not need. No earlier run has those
// objects, but a history would keep them for as long as this one.
func (p *pass) sweepLeftovers(ctx context.Context) error {
	if !p.followsFailure || !p.pruning.keepsPrevious {
		return nil
	}
	var f freed
	dead, err := p.findLeftovers(ctx, p.Target, p.begun, p.state, &f)
	if err == nil {
		err = p.deleteWhileNewest(ctx, p.committed, p.state, dead, &f)
	}
	p.report.DeletedObjects += f.Objects
	p.report.DeletedBytes += f.Bytes
	if errors.Is(err, errOvertaken) || errs.Damaged(err) { // they go when this run expires
		return nil
	}
	return err
}

// makeRoom deletes what a run would delete after its commit, except for the last run. Under the default period, it
// deletes at least the drop oldest runs. It needs no free space.
func (c *Config) makeRoom(ctx context.Context, drop int) (f freed, err error) {
	last, err := usableRecord(ctx, c.Target)
	if err != nil || !last.isCopy() {
		return f, err
	}
	if last.n > c.record { // the uncommitted objects may be those of a later run
		return f, errOvertaken
	}
	now, err := c.state(ctx)
	if err != nil {
		return f, err
	}
	if err := last.fits(now); err != nil {
		return f, err
	}
	if err := c.approve(ctx, last); err != nil {
		return f, err
	}
	if last.lost == nil { // otherwise they may be the objects of the lost run
		dead, err := c.findLeftovers(ctx, c.Source, last, now, &f)
		if err != nil {
			return f, err
		}
		if last, err = c.deleteLeftovers(ctx, last, now, dead, &f); err != nil {
			return f, err
		}
	}
	if last.Backup == nil {
		return f, nil
	}
	return f, c.deleteOldRuns(ctx, last, now, drop, &f)
}

// findLeftovers returns what runs have stored without a commit, and the cluster no longer needs.
// live has the objects that now needs.
func (c *Config) findLeftovers(ctx context.Context, live segment.Store, last *record, now *fsm.State, f *freed) ([]string, error) {
	var dead []string
	for o, err := range collect.Garbage(ctx, leftovers{live, c.Target, last}, now) {
		switch {
		case errs.Has[*collect.IndexError](err): // the objects of that cut stay
		case err != nil:
			return nil, err
		case o.Reason != collect.Orphan: // the cluster may have lost an orphan before it sealed the chain
			dead = append(dead, o.Key)
		}
	}
	if len(dead) == 0 {
		return nil, nil
	}
	copied, err := c.copiedState(ctx, last)
	if err != nil {
		return nil, err
	}
	review := collect.Review{Store: live, State: now, Since: copied, Latest: now, Waiver: waiver{now: now}, LostRows: true}
	if f.damaged, err = review.FirstLoss(ctx, c.Target, asGarbage(dead)); err != nil || f.damaged != "" {
		return nil, err
	}
	return dead, nil
}

// asGarbage yields keys as collect.Garbage does.
func asGarbage(keys []string) iter.Seq2[collect.Object, error] {
	return func(yield func(collect.Object, error) bool) {
		for _, key := range keys {
			if !yield(collect.Object{Key: key}, nil) {
				return
			}
		}
	}
}

// deleteLeftovers returns the newest record afterwards. Another run may need those objects, so a record must keep it
// from committing. If the target has no space for one, it gets one as soon as a few deletions have made some.
func (c *Config) deleteLeftovers(ctx context.Context, last *record, now *fsm.State, dead []string, f *freed) (*record, error) {
	for most := 1; len(dead) > 0; most *= 2 {
		if !c.fenced {
			next, err := last.append(ctx, c.Target, stateCopying, last.Backup, last.History)
			switch {
			case err == nil:
				last = next
				c.record = next.n
				c.fenced = true
			case !errs.Has[*FullError](err):
				return nil, adviseRecheck(err, f)
			}
		}
		n := min(most, len(dead))
		if err := c.deleteWhileNewest(ctx, last, now, dead[:n], f); err != nil {
			return nil, adviseRecheck(err, f)
		}
		dead = dead[n:]
	}
	return last, adviseRecheck(last.checkNewest(ctx, c.Target), f)
}

// adviseRecheck is for a run that learns of another only after it has deleted objects.
func adviseRecheck(err error, f *freed) error {
	if errors.Is(err, errOvertaken) && f.Objects > 0 {
		return fmt.Errorf("%w; it may need objects that this run has deleted, so run wpd backup --recheck", err)
	}
	return err
}

// deleteWhileNewest deletes dead objects, until a record follows last.
func (c *Config) deleteWhileNewest(ctx context.Context, last *record, now *fsm.State, dead []string, f *freed) error {
	sizes := make([]int64, len(dead))
	g, deleting := errgroup.WithContext(ctx)
	g.SetLimit(requestsAtOnce)
	for i, key := range dead {
		g.Go(func() error {
			size, deletable, err := collect.Inspect(deleting, c.Target, now.Cluster().ID, key)
			if err != nil || !deletable {
				return err
			}
			if err := last.checkNewest(deleting, c.Target); err != nil {
				return err
			}
			sizes[i] = size
			return c.Target.Delete(deleting, key)
		})
	}
	err := g.Wait()
	for _, size := range sizes {
		if size > 0 {
			f.add(collect.Result{Objects: 1, Bytes: uint64(size)})
		}
	}
	return err
}

// leftovers lists the uncommitted objects of a copy. It reads the bucket that has the indexes that judge them.
type leftovers struct {
	segment.Store
	copy   segment.Store
	record *record
}

func (l leftovers) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for key, err := range l.copy.List(ctx, prefix, after) {
			committed := err == nil && l.record.Backup != nil && !l.record.uncommitted(key)
			if !committed && !yield(key, err) {
				return
			}
		}
	}
}

// deleteOldRuns deletes the runs that have expired, and all that only earlier runs needed. See makeRoom for drop.
func (c *Config) deleteOldRuns(ctx context.Context, last *record, now *fsm.State, drop int, f *freed) error {
	runs, err := last.allRuns(ctx, c.Target)
	if err != nil {
		return err
	}
	plan, err := c.prune(ctx, c.lengthened(last), &runFacts{Number: last.n + 1, Time: c.timeAfter(last.Backup)}, false)
	if err != nil {
		return err
	}
	expired := len(runs) - 1
	if plan.keepsPrevious {
		expired = max(slices.IndexFunc(runs, func(k runKey) bool { return k.number == plan.oldest.number }), 0)
	}
	if c.defaultAfter(last.History) {
		older := len(runs) - 1
		expired = max(expired, min(drop, older))
		f.more = drop < older
	}
	expired, point, err := c.lastWholeRun(ctx, last, runs[:expired+1], now, f)
	if err != nil || point == nil {
		return err
	}
	// Readers must learn of the expiry first. Only if there is no space to tell them does it come last.
	untold := false
	if expired > 0 {
		err := c.commitExpiry(ctx, last, runs, expired)
		if untold = errs.Has[*FullError](err); err != nil && !untold {
			return err
		}
		f.runs = uint64(expired)
	}
	if untold {
		if err := last.checkNewest(ctx, c.Target); err != nil {
			return err
		}
	}
	oldest := runsBefore(runs[expired].number)
	if err := deleteWhere(ctx, c.Target, runsPrefix, func(key string) bool { return key < oldest }); err != nil {
		return err
	}
	deleted, err := new(collect.Collector).SweepChanges(ctx, upTo(c.Target, point), point, func(context.Context) error { return nil })
	f.add(deleted)
	if err != nil && !errs.Damaged(err) { // the objects of a lost index stay
		return err
	}
	c.swept = point.AppliedIndex()
	if untold {
		return c.commitExpiry(ctx, last, runs, expired)
	}
	return nil
}

// lastWholeRun returns the place and the metadata of the newest of some runs that makes the older ones unnecessary.
// The metadata are nil if there is none.
func (c *Config) lastWholeRun(ctx context.Context, last *record, runs []runKey, now *fsm.State, f *freed) (int, *fsm.State, error) {
	marked, err := readMarks(ctx, c.Target)
	if err != nil {
		return 0, nil, err
	}
	for i, k := range slices.Backward(runs) {
		run, err := last.readRun(ctx, c.Target, k)
		if errs.Damaged(err) {
			continue
		}
		if err != nil {
			return 0, nil, err
		}
		foundDamage := run.info().Damaged > 0
		if foundDamage && f.damaged != "" {
			continue // it would take as long to find the same loss
		}
		at, err := c.readCheckpoint(ctx, run.checkpoint())
		if errs.Damaged(err) {
			continue
		}
		if err != nil {
			return 0, nil, err
		}
		review := collect.Review{
			Store: c.Target, State: at, Latest: now,
			Waiver: waiver{now: now, marked: marked}, LostRows: true, Everything: foundDamage,
		}
		if review.Since, err = c.sweptState(ctx, at); err != nil {
			return 0, nil, err
		}
		lost, err := review.FirstLoss(ctx, c.Target, collect.Garbage(ctx, upTo(c.Target, at), at))
		if err != nil || lost == "" {
			return i, at, err
		}
		f.damaged = lost
	}
	return 0, nil, nil
}

// commitExpiry writes a record without the first of its runs. The period stays until a run commits.
func (c *Config) commitExpiry(ctx context.Context, last *record, runs []runKey, expired int) error {
	h := *last.History
	h.Oldest = runs[expired].number
	h.Runs = uint64(len(runs) - expired)
	h.Lost = last.lost
	next, err := last.append(ctx, c.Target, stateCopying, last.Backup, &h)
	if err != nil {
		return err
	}
	c.record = next.n
	return nil
}
