package testcluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
)

// TableLoad is a workload that keeps a table in a log that is compacted by key, for the simulation and the chaos test.
// Every replay of the log must give the model's table. It is safe for concurrent use.
//
// Each append is conditional, and an entry follows from the seed and its LSN. So the model knows the
// table at every tail, whatever became of the appends whose outcome is unknown.
type TableLoad struct {
	Name   string
	Seed   uint64
	Config wpd.LogConfig
	// Quick is how long a replay may take and still has to see every deletion: less than the tombstone
	// age by as much as the nodes' clocks may be wrong.
	Quick time.Duration

	acked   atomic.Uint64 // the tail after the last acknowledged append
	replays atomic.Int64
}

// Replays returns how many replays have passed cleaned LSNs and were compared with the model.
func (t *TableLoad) Replays() int { return int(t.replays.Load()) }

// entry returns the entry at an LSN. Some keys change often, and others outlast many cleanings.
func (t *TableLoad) entry(lsn wpd.LSN) wpd.Entry {
	rnd := rand.New(rand.NewPCG(t.Seed, uint64(lsn)))
	key := fmt.Append(nil, "key ", rnd.IntN(1<<rnd.IntN(9)))
	data := bytes.Repeat(fmt.Append(nil, lsn, " "), rnd.IntN(8))
	switch n := rnd.IntN(100); {
	case n == 0:
		return wpd.Entry{Data: data}
	case n < 20:
		return wpd.Tombstone(key)
	}
	return wpd.Keyed(key, data)
}

// tableRows has the LSN of each key's value. An entry without a key is a row of its own.
type tableRows map[string]wpd.LSN

func (r tableRows) apply(lsn wpd.LSN, e wpd.Entry) {
	switch key, ok := e.Key(); {
	case !ok:
		r[fmt.Sprint("LSN ", lsn)] = lsn
	case e.IsTombstone():
		delete(r, string(key))
	default:
		r[string(key)] = lsn
	}
}

// Create creates the log, unless it exists.
func (t *TableLoad) Create(ctx context.Context, c *wpd.Client) error {
	_, err := c.Create(ctx, t.Name, t.Config)
	if errors.Is(err, wpd.ErrExists) {
		return nil
	}
	return err
}

// Write appends a batch after each pause, until an error or the end of ctx. One call may run at a time.
func (t *TableLoad) Write(ctx context.Context, c *wpd.Client, pause time.Duration) error {
	log, err := c.Log(ctx, t.Name)
	if err != nil {
		return err
	}
	w, err := log.Writer(ctx)
	if err != nil {
		return err
	}
	defer w.Close() //nolint:errcheck // the model allows any outcome of the last batch
	for tail := wpd.LSN(max(t.acked.Load(), 1)); retry.Sleep(ctx, pause) == nil; {
		batch := make([]wpd.Entry, 1+rand.New(rand.NewPCG(^t.Seed, uint64(tail))).IntN(30))
		for i := range batch {
			batch[i] = t.entry(tail + wpd.LSN(i))
		}
		ack, err := w.AppendBatch(ctx, batch, wpd.IfTail(tail))
		if err == nil {
			tail = ack.To
			t.acked.Store(uint64(tail))
		} else if !errs.Has[*wpd.TailError](err) {
			return err
		} else if tail, err = log.Tail(ctx, wpd.Linearizable()); err != nil {
			return err
		} else if acked := t.acked.Load(); uint64(tail) < acked {
			return fmt.Errorf("the tail is %d after entries up to %d were acknowledged", tail, acked)
		}
	}
	return ctx.Err()
}

// Replay reads the whole log, and compares the result with the model. It stalls after the first entry,
// so that a cleaning can overtake it. It returns how many LSNs had no entry.
func (t *TableLoad) Replay(ctx context.Context, c *wpd.Client, linearizable bool, stall time.Duration) (removed int, err error) {
	log, err := c.Log(ctx, t.Name)
	if err != nil {
		return 0, err
	}
	opts := []wpd.ReadOption{wpd.AllowStale(), wpd.AllowIncomplete()} // compare knows which deletions a slow replay may miss
	began, least := time.Now(), wpd.LSN(0)
	if linearizable {
		opts, least = append(opts, wpd.Linearizable()), wpd.LSN(t.acked.Load())
	}
	r, err := log.Reader(ctx, wpd.Earliest, opts...)
	if err != nil {
		return 0, err
	}
	defer r.Close()
	got, next := tableRows{}, wpd.LSN(1)
	for {
		e, err := r.Next(ctx)
		if err == nil && next == 1 {
			err = retry.Sleep(ctx, stall)
		}
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return 0, err
		}
		if want := t.entry(e.LSN); e.LSN < next || !sameEntry(e, want) {
			return 0, fmt.Errorf("after LSN %d comes %d with %q and %q; want %q and %q", next-1, e.LSN, e.Headers, e.Data, want.Headers, want.Data)
		}
		got.apply(e.LSN, e)
		removed, next = removed+int(e.LSN-next), e.LSN+1
	}
	if r.Position() < least {
		return 0, fmt.Errorf("a linearizable replay ends at LSN %d, but entries up to %d were acknowledged", r.Position(), least)
	}
	if err := t.compare(got, r.Position(), time.Since(began)); err != nil {
		return 0, fmt.Errorf("a replay (linearizable: %v) %w", linearizable, err)
	}
	if removed > 0 {
		t.replays.Add(1)
	}
	return removed, nil
}

func sameEntry(a, b wpd.Entry) bool {
	keyA, _ := a.Key()
	keyB, _ := b.Key()
	return bytes.Equal(a.Data, b.Data) && bytes.Equal(keyA, keyB) && a.IsTombstone() == b.IsTombstone()
}

func (t *TableLoad) compare(got tableRows, tail wpd.LSN, took time.Duration) error {
	want := tableRows{}
	for lsn := wpd.LSN(1); lsn < tail; lsn++ {
		want.apply(lsn, t.entry(lsn))
	}
	keys := maps.Clone(want)
	if took <= t.Quick {
		maps.Copy(keys, got)
	}
	for key := range keys {
		if got[key] != want[key] {
			return fmt.Errorf("up to LSN %d took %v, and has %q from LSN %d; the model has it from %d (0: absent)", tail, took, key, got[key], want[key])
		}
	}
	return nil
}
