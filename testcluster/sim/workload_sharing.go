package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
)

const (
	sharedEntryBytes = 256                    // the limit of the shared logs
	sharerPause      = 100 * time.Millisecond // at most, between two calls of a goroutine

	flushesPassed = "flushes that vouched for entries" // keys of Result.Space
	flushesFenced = "flushes behind a fenced append"
	flushesFailed = "flushes behind another refused append"
	lateRefusals  = "appends refused after their deadline"
)

// sharedWriters has goroutines append to and flush one Writer, while it is fenced or refuses some of their entries.
// After a Flush that returns nil, the caller's earlier entries must be in the log. The exception is a refusal that
// leaves the Writer open, and that an earlier Flush has reported.
var sharedWriters = workload{
	name: "shared-writers", rounds: 12, shows: []string{flushesPassed, flushesFenced, flushesFailed, lateRefusals, siteTakeovers},
	withClient: func(w *world, client *wpd.Client) round { return (&sharing{w: w, client: client}).round },
}

type sharing struct {
	w      *world
	client *wpd.Client
	rounds int
}

// sharedAppend is an append to a shared Writer.
type sharedAppend struct {
	data    string
	began   time.Time
	pending *wpd.Pending // nil for an Append
	err     error        // the outcome, as far as the caller learns it
}

// flush is a call of Flush.
type flush struct {
	appends      []*sharedAppend // of its caller, since that one's last Flush
	began, ended time.Time
	writerErr    error // before the call
	err          error
}

func (s *sharing) round(ctx context.Context, rnd *rand.Rand) error {
	s.rounds++
	logName, fences := "shared-exclusive", wpd.Exclusive()
	if rnd.IntN(2) == 0 {
		logName, fences = "shared-named", wpd.ProducerID("sharers")
	}
	log, err := s.client.CreateOrOpen(ctx, logName, wpd.LogConfig{EntryBytesMax: sharedEntryBytes})
	if err != nil {
		return err
	}
	from, err := log.Tail(ctx, wpd.Linearizable())
	if err != nil {
		return err
	}
	options := []wpd.WriterOption{fences}
	if rnd.IntN(4) == 0 {
		options = append(options, wpd.StopOnError())
	}
	out, err := log.Writer(ctx, options...)
	if err != nil {
		return err
	}
	defer s.w.closeLater(out)

	var all sync.WaitGroup
	if rnd.IntN(2) == 0 {
		delay := time.Duration(rnd.Int64N(int64(3 * sharerPause)))
		all.Go(func() { s.fence(ctx, log, fences, delay) })
	}
	mistakes := rnd.IntN(2) == 0
	flushes := make([][]flush, 2+rnd.IntN(7))
	for i := range flushes {
		own := rand.New(rand.NewPCG(rnd.Uint64(), 0))
		all.Go(func() { flushes[i] = s.share(ctx, own, out, fmt.Sprintf("%d/%d", s.rounds, i), mistakes) })
	}
	all.Wait()

	stored, err := readData(ctx, log, wpd.From(from), wpd.Linearizable())
	if err != nil {
		return err
	}
	for _, own := range flushes {
		s.checkOutcomes(ctx, own, stored)
	}
	s.checkFlushes(slices.Concat(flushes...), stored)
	return nil
}

func (s *sharing) fence(ctx context.Context, log *wpd.Log, fences wpd.WriterOption, delay time.Duration) {
	time.Sleep(delay)
	successor, err := log.Writer(ctx, fences)
	if err == nil {
		s.w.closeLater(successor)
	} else if ctx.Err() == nil && !excused(err) {
		s.w.Errorf("fence the shared Writer of log %s: %v", log.Name(), err)
	}
}

// share is one goroutine's use of the Writer. It ends with a Flush.
func (s *sharing) share(ctx context.Context, rnd *rand.Rand, out *wpd.Writer, caller string, mistakes bool) (all []flush) {
	for i := range 3 {
		var f flush
		for j := range 1 + rnd.IntN(2) {
			sleepUpTo(ctx, rnd, sharerPause)
			mistaken := mistakes && rnd.IntN(6) == 0
			f.appends = append(f.appends, appendShared(ctx, rnd, out, fmt.Sprintf("%s/%d/%d", caller, i, j), mistaken))
		}
		f.writerErr = out.Err()
		f.began = time.Now()
		f.err = out.Flush(ctx)
		f.ended = time.Now()
		all = append(all, f)
	}
	return all
}

// appendShared appends without waiting for the outcome. A mistaken append is too large, or has a false condition.
func appendShared(ctx context.Context, rnd *rand.Rand, out *wpd.Writer, data string, mistaken bool) *sharedAppend {
	a := &sharedAppend{data: data, began: time.Now()}
	entry := wpd.Entry{Data: []byte(data)}
	var options []wpd.AppendOption
	if mistaken {
		options = append(options, wpd.IfTail(1<<40))
	}
	switch kind := rnd.IntN(4); {
	case kind == 0:
		hurried, cancel := context.WithTimeout(ctx, time.Microsecond)
		defer cancel()
		_, a.err = out.Append(hurried, entry.Data, options...)
	case kind == 1:
		a.pending = out.AppendBatchAsync(ctx, []wpd.Entry{entry}, options...)
	case mistaken:
		a.pending = out.AppendAsync(ctx, wpd.Entry{Data: make([]byte, 2*sharedEntryBytes)})
	default:
		a.pending = out.AppendAsync(ctx, entry)
	}
	return a
}

// checkOutcomes checks one goroutine's appends against the log: each is there if and only if it says so, once, and in order.
func (s *sharing) checkOutcomes(ctx context.Context, own []flush, stored []string) {
	last := -1
	for _, f := range own {
		for _, a := range f.appends {
			if a.pending != nil {
				_, a.err = a.pending.Wait(ctx)
			}
			at := slices.Index(stored, a.data)
			acknowledged := a.err == nil || errors.Is(a.err, wpd.ErrStored)
			switch {
			case at < 0 && acknowledged:
				s.w.Errorf("the shared append %s was acknowledged, and is not in the log", a.data)
			case at < 0:
			case !acknowledged && !errors.Is(a.err, wpd.ErrUncertain):
				s.w.Errorf("the shared append %s is in the log, and was refused: %v", a.data, a.err)
			case at < last || slices.Contains(stored[at+1:], a.data):
				s.w.Errorf("the shared append %s is out of order or repeated in %v", a.data, stored)
			}
			last = max(last, at)
		}
	}
}

func (s *sharing) checkFlushes(all []flush, stored []string) {
	for _, f := range all {
		if f.err == nil && f.writerErr != nil {
			s.w.Errorf("Flush returned nil, although its Writer had ended: %v", f.writerErr)
			continue
		}
		for _, a := range f.appends {
			s.checkFlushed(all, f, a, slices.Contains(stored, a.data))
		}
	}
}

func (s *sharing) checkFlushed(all []flush, f flush, a *sharedAppend, stored bool) {
	if stored {
		if f.err == nil {
			s.w.did(flushesPassed, 1)
		}
		return
	}
	fenced := errs.Has[*wpd.FencedError](a.err)
	switch {
	case a.pending == nil && !errors.Is(a.err, wpd.ErrUncertain):
		return // Append itself has reported the refusal
	case a.pending == nil:
		s.w.did(lateRefusals, 1)
	case fenced:
		s.w.did(flushesFenced, 1)
	default:
		s.w.did(flushesFailed, 1)
	}
	reportedBefore := slices.ContainsFunc(all, func(other flush) bool {
		return other.err != nil && !other.ended.Before(a.began) && !other.ended.After(f.began)
	})
	if f.err == nil && (fenced || !reportedBefore) {
		s.w.Errorf("Flush returned nil, and its caller's append %s is not in the log: %v", a.data, a.err)
	}
}
