package cursors

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/errs"
	"github.com/wpd-io/wpd/internal/retry"
	"github.com/wpd-io/wpd/internal/router/logcall"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// roundCallsMax bounds the calls that share an entry.
	roundCallsMax = 4096
	// roundPatience bounds a round. It outlasts a take-over by far.
	roundPatience = 30 * time.Second

	// While several cursors of a shard are active, it appends writesPerSecond entries at most.
	// So fragments, and the cuts that Raft commits for them, do not grow with the cursors.
	writesPerSecond = 20
	writesBurst     = 100
)

var backoff = retry.Backoff{Min: 10 * time.Millisecond, Max: time.Second}

// shard serves calls in rounds. A round applies all waiting calls to the table, and stores
// their changes as one entry. Only the goroutine that runs the rounds uses the table.
type shard struct {
	s    *Service
	log  fragment.LogID
	name string

	mu      sync.Mutex
	waiting []*call
	running bool

	table *table
	pace  *rate.Limiter
	next  time.Time // before which no round begins
	last  key       // the cursor that was written last
}

// call is one operation on the table. apply may run several times; the last run counts.
type call struct {
	ctx   context.Context
	apply func(context.Context, *table) error
	err   error
	wrote bool
	done  chan struct{}
}

// inRound runs f on the current table, and returns once what it has seen and changed is durable.
// writes says that f may change something.
func inRound[T any](ctx context.Context, sh *shard, writes bool, f func(context.Context, *table) (T, error)) (T, error) {
	var result, none T
	c := &call{ctx: ctx, done: make(chan struct{}), apply: func(ctx context.Context, t *table) (err error) {
		result, err = f(ctx, t)
		return err
	}}
	if err := sh.enqueue(c); err != nil {
		return none, err
	}
	select {
	case <-c.done:
		if c.err != nil {
			return none, c.err
		}
		return result, nil
	case <-ctx.Done():
		if writes {
			return none, fmt.Errorf("%w: the cursor may have been changed: %w", api.ErrUncertain, ctx.Err())
		}
		return none, fmt.Errorf("%w: read cursors: %w", api.ErrUnavailable, ctx.Err())
	}
}

func (sh *shard) enqueue(c *call) error {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if !sh.running && !sh.s.start(sh.run) {
		return api.ErrClosed
	}
	sh.running, sh.waiting = true, append(sh.waiting, c)
	return nil
}

// run does rounds until no call waits.
func (sh *shard) run() {
	for {
		_ = retry.Sleep(sh.s.ctx, time.Until(sh.next)) // the round fails if the node closes
		calls := sh.take()
		if len(calls) == 0 {
			return
		}
		err := sh.round(calls)
		for _, c := range calls {
			switch {
			case err == nil:
			case c.wrote && errors.Is(err, api.ErrUncertain):
				c.err = fmt.Errorf("%w: the cursor may have been changed: %s: %v", api.ErrUncertain, sh.name, err)
			default:
				c.err = fmt.Errorf("%w: cursors in %s: %v", api.ErrUnavailable, sh.name, err)
			}
			close(c.done)
		}
	}
}

func (sh *shard) take() []*call {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	sh.waiting = slices.DeleteFunc(sh.waiting, func(c *call) bool { return c.ctx.Err() != nil })
	n := min(len(sh.waiting), roundCallsMax)
	calls := sh.waiting[:n]
	sh.waiting, sh.running = slices.Clone(sh.waiting[n:]), n > 0
	return calls
}

// round assumes at first that the table is current. A conditional append that succeeds proves
// it. If that fails, or there is nothing to append, the round catches up and starts again.
func (sh *shard) round(calls []*call) error {
	ctx, cancel := context.WithTimeout(sh.s.ctx, roundPatience)
	defer cancel()
	for n := 0; ; n++ {
		if err := retry.Sleep(ctx, min(time.Duration(max(n-1, 0))*backoff.Min, backoff.Max)); err != nil {
			return err
		}
		current := n > 0 || sh.table.base == 0
		if current {
			if err := sh.catchUp(ctx); errs.Has[*api.TrimmedError](err) {
				continue // there is a newer snapshot
			} else if err != nil {
				return err
			}
		}
		t := sh.table
		if t.snapshotDue() {
			t.drop(sh.s.deleted)
		}
		if err := sh.setBack(ctx); err != nil {
			return err
		}
		for _, c := range calls {
			before := len(t.replaced)
			c.err = c.apply(ctx, t)
			c.wrote = len(t.replaced) > before
		}
		if len(t.replaced) == 0 {
			if current {
				return nil
			}
		} else if err := sh.write(ctx); !errs.Has[*api.TailError](err) {
			return err
		}
	}
}

// write stores the table's changes, or undoes them.
func (sh *shard) write(ctx context.Context) error {
	t := sh.table
	if len(t.replaced) > 1 || t.replaced[0].key != sh.last {
		now := time.Now()
		sh.next = now.Add(sh.pace.ReserveN(now, 1).DelayFrom(now))
	}
	sh.last = t.replaced[0].key
	e := t.pending()
	data := e.encode()
	_, err := logcall.Once(ctx, sh.s.cfg.Logs, logcall.Request{Log: sh.log, Entries: []fragment.Entry{{Data: data}}, IfTail: t.tail, Codec: fragment.CodecS2})
	if err != nil {
		t.undo()
		if errors.Is(err, api.ErrStored) {
			return api.ErrUncertain // the next round reads it
		}
		return err
	}
	t.stored(t.tail, e, len(data))
	return nil
}
