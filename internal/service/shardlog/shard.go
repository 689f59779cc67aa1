package shardlog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logcall"
)

const (
	// RoundCallsMax bounds the calls that share an entry.
	RoundCallsMax = 4096
	// roundPatience bounds a round. It outlasts a take-over by far.
	roundPatience = 30 * time.Second
	// gatherMax bounds the wait between two rounds: see gather.
	gatherMax = 5 * time.Millisecond
)

var backoff = retry.Backoff{Min: 10 * time.Millisecond, Max: time.Second}

// Shard serves calls in rounds. A round applies all waiting calls to the table, in their order,
// and stores their changes as one entry. Only the goroutine that runs the rounds uses the table.
type Shard struct {
	Log  fragment.LogID
	Name string

	set *Set

	mu      sync.Mutex
	waiting []*call
	running bool
	arrived chan struct{} // keeps one signal that waiting has grown

	roundBegan atomic.Pointer[time.Time] // nil between rounds

	table   Table
	awaited awaitedLoss
}

type call struct {
	ctx    context.Context
	apply  func(context.Context, Table) error
	done   func(error)
	writes bool // apply may change something
	err    error
	wrote  bool
}

// Do runs f on the current table, and returns once what it has seen and changed is durable.
// T is the type of the set's tables. f may run several times; the last run counts.
// writes says that f may change something.
func Do[T Table, R any](ctx context.Context, sh *Shard, writes bool, f func(context.Context, T) (R, error)) (R, error) {
	return Start(ctx, sh, writes, f)()
}

// Start is Do in two steps. It gives the call its place in the order, and does not block.
func Start[T Table, R any](ctx context.Context, sh *Shard, writes bool, f func(context.Context, T) (R, error)) (wait func() (R, error)) {
	var result, none R
	done := make(chan error, 1)
	apply := func(ctx context.Context, t Table) (err error) {
		result, err = f(ctx, t.(T))
		return err
	}
	err := sh.enqueue(&call{ctx: ctx, apply: apply, done: func(err error) { done <- err }, writes: writes})
	if err != nil {
		done <- err
	}
	return func() (R, error) {
		select {
		case err := <-done:
			if err != nil {
				return none, err
			}
			return result, nil
		case <-ctx.Done():
			if writes {
				return none, fmt.Errorf("%w: the %s may have been changed: %w", api.ErrUncertain, sh.set.cfg.Noun, ctx.Err())
			}
			return none, fmt.Errorf("%w: read %ss: %w", api.ErrUnavailable, sh.set.cfg.Noun, ctx.Err())
		}
	}
}

// Enqueue is Start with a callback, which runs before the next round begins and must not block.
// If ctx ends before the call's round begins, neither function is called. Errors: api.ErrClosed.
func (sh *Shard) Enqueue(ctx context.Context, apply func(context.Context, Table) error, done func(error)) error {
	return sh.enqueue(&call{ctx: ctx, apply: apply, done: done, writes: true})
}

func (sh *Shard) enqueue(c *call) error {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if !sh.running && !sh.set.Go(sh.run) {
		return api.ErrClosed
	}
	sh.running = true
	sh.waiting = append(sh.waiting, c)
	select {
	case sh.arrived <- struct{}{}:
	default:
	}
	return nil
}

// run does rounds until no call waits.
func (sh *Shard) run() {
	for {
		calls := sh.take()
		if len(calls) == 0 {
			return
		}
		began := time.Now()
		sh.roundBegan.Store(&began)
		err := sh.round(calls)
		sh.roundBegan.Store(nil)
		active := len(calls) + sh.queued()
		for _, c := range calls {
			switch noun := sh.set.cfg.Noun; {
			case err == nil:
			case c.wrote && errors.Is(err, api.ErrUncertain):
				c.err = fmt.Errorf("%w: the %s may have been changed: %s: %v", api.ErrUncertain, noun, sh.Name, err)
			case errors.Is(err, ErrAwaitsLoss):
				c.err = fmt.Errorf("%w: %ss in %s: %w", api.ErrUnavailable, noun, sh.Name, err)
			default:
				c.err = fmt.Errorf("%w: %ss in %s: %v", api.ErrUnavailable, noun, sh.Name, err)
			}
			c.done(c.err)
		}
		if active > 1 {
			sh.gather(min(active, RoundCallsMax), min(time.Since(began)/4, gatherMax))
		}
	}
}

// RoundAge returns how long the current round has taken so far; 0 if there is none. A new call waits for its end.
func (sh *Shard) RoundAge() time.Duration {
	began := sh.roundBegan.Load()
	if began == nil {
		return 0
	}
	return time.Since(*began)
}

func (sh *Shard) queued() int {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	return len(sh.waiting)
}

// gather waits briefly until n calls are queued. Consumers that commit without a pause come back at
// once. Without the wait they would just miss the next round, and each commit would take two.
func (sh *Shard) gather(n int, patience time.Duration) {
	timeout := time.After(patience)
	for sh.queued() < n {
		select {
		case <-sh.arrived:
		case <-timeout:
			return
		}
	}
}

func (sh *Shard) take() []*call {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	sh.waiting = slices.DeleteFunc(sh.waiting, func(c *call) bool { return c.ctx.Err() != nil })
	n := min(len(sh.waiting), RoundCallsMax)
	calls := sh.waiting[:n]
	sh.waiting = slices.Clone(sh.waiting[n:])
	sh.running = n > 0
	return calls
}

// round assumes at first that the table is current. A conditional append that succeeds proves
// it. If that fails, or there is nothing to append, the round catches up and starts again.
func (sh *Shard) round(calls []*call) error {
	ctx, cancel := context.WithTimeout(sh.set.ctx, roundPatience)
	defer cancel()
	writes := slices.ContainsFunc(calls, func(c *call) bool { return c.writes })
	for n := 0; ; n++ {
		if err := retry.Sleep(ctx, min(time.Duration(max(n-1, 0))*backoff.Min, backoff.Max)); err != nil {
			return err
		}
		current := n > 0 || sh.table.progress().base == 0
		if current {
			if err := sh.catchUp(ctx); errs.Has[*api.TrimmedError](err) {
				continue // there is a newer snapshot
			} else if err != nil {
				return err
			}
		}
		t := sh.table
		if t.progress().SnapshotDue() {
			sh.set.Drop(t)
		}
		if err := sh.setBack(ctx); err != nil {
			return err
		}
		sh.followTrash(writes)
		for _, c := range calls {
			before := changes(t)
			c.err = c.apply(ctx, t)
			c.wrote = changes(t) > before
		}
		if changes(t) == 0 {
			if current {
				return nil
			}
			continue
		}
		if err := sh.write(ctx); !errs.Has[*api.TailError](err) {
			return err
		}
	}
}

// changes is Table.Changes with those of the positions that are kept for the trash.
func changes(t Table) int { return t.Changes() + t.progress().kept.Changes() }

// write stores the table's changes, or undoes them.
func (sh *Shard) write(ctx context.Context) error {
	t, p := sh.table, sh.table.progress()
	entry, base := t.Pending()
	entry = p.kept.Wrap(entry, base == p.Tail())
	last, err := sh.store(ctx, entry, base)
	t.Settle(err == nil)
	if err != nil {
		p.followed = 0
		if p.kept.Changes() > 0 { // the table may have dropped the positions that were copied
			sh.table = sh.set.cfg.NewTable()
		}
	}
	if errors.Is(err, api.ErrStored) {
		return api.ErrUncertain // the next round reads it
	}
	if err != nil {
		return err
	}
	p.kept.Stored()
	p.advance(p.Tail(), last, base, len(entry))
	return nil
}

// store appends an entry at the table's tail, and returns the LSN at which it ends.
func (sh *Shard) store(ctx context.Context, entry []byte, base fragment.LSN) (last fragment.LSN, _ error) {
	p := sh.table.progress()
	for i, data := range split(entry, p.base, base) {
		last = p.Tail() + fragment.LSN(i)
		r := logcall.Request{Log: sh.Log, Entries: []fragment.Entry{{Data: data}}, IfTail: last, Codec: fragment.CodecS2}
		if _, err := logcall.Once(ctx, sh.set.cfg.Logs, r); err != nil {
			return 0, err
		}
	}
	return last, nil
}
