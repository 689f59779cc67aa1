package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/wpd-io/wpd"
)

const (
	forkPause = 10 * time.Second // at most, between two steps
	forksMax  = 5

	forksMade = "forks" // keys of Result.Space
	forkReads = "reads of a fork"
)

// forks makes forks of the load's logs and of each other, appends to, trims and deletes them,
// and checks that each keeps its entries whatever happens to the others.
type forks struct {
	w      *world
	client *wpd.Client
	live   []*fork
	steps  int
}

// fork is what a log must hold. It stays after the log is deleted, for the log's own forks.
type fork struct {
	log    *wpd.Log
	source *fork // nil for a log of the load, whose entries the ledger knows
	at     wpd.LSN
	own    map[wpd.LSN]string // entries from at on that were acknowledged or read

	// It begins at or before first, and ends at or after tail.
	first, tail wpd.LSN
}

// run takes random steps until ctx ends.
func (f *forks) run(ctx context.Context, rnd *rand.Rand) {
	for sleepUpTo(ctx, rnd, forkPause) {
		f.steps++
		limited, cancel := context.WithTimeout(ctx, callSpan)
		err := f.step(limited, rnd)
		cancel()
		if err != nil && ctx.Err() == nil && !excused(err) {
			f.w.Errorf("forks, step %d: %v", f.steps, err)
		}
	}
}

func (f *forks) step(ctx context.Context, rnd *rand.Rand) error {
	if len(f.live) < 2 || len(f.live) < forksMax && rnd.IntN(4) == 0 {
		log, err := f.client.Log(ctx, logs[rnd.IntN(len(logs))])
		if err != nil {
			return err
		}
		return f.fork(ctx, rnd, &fork{log: log})
	}
	i := rnd.IntN(len(f.live))
	switch x, kind := f.live[i], rnd.IntN(8); {
	case kind < 2 && len(f.live) < forksMax:
		return f.fork(ctx, rnd, x)
	case kind == 2:
		f.live = slices.Delete(f.live, i, i+1)
		return f.client.Delete(ctx, x.log.Name())
	case kind == 3:
		x.first += wpd.LSN(rnd.Uint64N(uint64(x.tail-x.first)/2 + 1))
		return x.log.Trim(ctx, x.first)
	case kind < 6:
		return f.append(ctx, x)
	default:
		return f.read(ctx, x)
	}
}

func (f *forks) fork(ctx context.Context, rnd *rand.Rand, source *fork) error {
	info, err := source.log.Info(ctx)
	if err != nil {
		return err
	}
	// Without the source's retention, so that only this client trims.
	o := wpd.ForkOptions{At: info.Tail, Config: &wpd.LogConfig{Durability: info.Config.Durability}}
	if rnd.IntN(2) == 0 {
		o.At -= wpd.LSN(rnd.Uint64N(uint64(info.Tail-info.First) + 1))
	}
	log, err := source.log.Fork(ctx, fmt.Sprint("fork-", f.steps), o)
	if _, trimmed := errors.AsType[*wpd.TrimmedError](err); trimmed {
		return nil
	}
	if err != nil {
		return err
	}
	if info, err = log.Info(ctx); err != nil {
		return err
	}
	f.live = append(f.live, &fork{log: log, source: source, at: o.At, own: make(map[wpd.LSN]string), first: info.First, tail: o.At})
	f.w.did(forksMade, 1)
	return nil
}

func (f *forks) append(ctx context.Context, x *fork) error {
	out, err := x.log.Writer(ctx)
	if err != nil {
		return err
	}
	defer f.w.closing.Go(func() { _ = out.Close() }) // it has its own deadline
	entries := make([]wpd.Entry, 3)
	for i := range entries {
		entries[i].Data = fmt.Appendf(nil, "step %d, entry %d", f.steps, i)
	}
	ack, err := out.AppendBatch(ctx, entries)
	if err != nil {
		return err
	}
	if ack.From < x.tail {
		return fmt.Errorf("%s gave out LSN %d, and had reached %d", x.log.Name(), ack.From, x.tail)
	}
	for i, e := range entries {
		x.own[ack.From+wpd.LSN(i)] = string(e.Data)
	}
	x.tail = ack.To
	return nil
}

// read checks all of a fork that no trim was tried on.
func (f *forks) read(ctx context.Context, x *fork) error {
	next, last := x.first, time.Time{}
	for e, err := range x.log.Read(ctx, wpd.From(next), wpd.Linearizable()) {
		if err == nil && (e.LSN != next || e.Time.Before(last)) {
			err = fmt.Errorf("LSN %d of %v comes where %d should, after %v", e.LSN, e.Time, next, last)
		}
		if err == nil {
			err = f.saw(x, e)
		}
		if err != nil {
			return fmt.Errorf("read %s: %w", x.log.Name(), err)
		}
		next, last = next+1, e.Time
	}
	if next < x.tail {
		return fmt.Errorf("%s ends at %d, and had reached %d", x.log.Name(), next, x.tail)
	}
	f.w.did(forkReads, 1)
	return nil
}

// saw compares an entry with what was seen at its LSN in the log that it was appended to.
func (f *forks) saw(x *fork, e wpd.Entry) error {
	for e.LSN < x.at {
		x = x.source
	}
	if x.source == nil {
		return f.w.ledger.Saw(x.log.Name(), e)
	}
	if data, known := x.own[e.LSN]; known && data != string(e.Data) {
		return fmt.Errorf("LSN %d is %q, and was %q", e.LSN, e.Data, data)
	}
	x.own[e.LSN] = string(e.Data)
	return nil
}

// end reads every fork, once nothing is wrong any more.
func (f *forks) end(ctx context.Context) {
	for _, x := range f.live {
		if err := f.read(ctx, x); err != nil {
			f.w.Errorf("forks, at the end: %v", err)
		}
	}
}
