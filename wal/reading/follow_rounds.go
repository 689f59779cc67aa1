package reading

import (
	"context"
	"sync"

	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/tasks"
)

// rounds lets concurrent callers share one execution of a function. Unlike singleflight, it gives each
// caller the result of a round that began after its call. The zero value is ready.
type rounds[T any] struct {
	mu   sync.Mutex
	next *round[T] // for the callers that came since the last round began
	busy bool      // a round is running
}

type round[T any] struct {
	done chan struct{}
	v    T
	err  error
}

// do runs f in g, or shares the result of the next round. It returns when ctx ends, but the round goes on.
// Errors: those of f and of ctx; api.ErrClosed.
func (r *rounds[T]) do(ctx context.Context, g *tasks.Group, f func() (T, error)) (T, error) {
	var none T
	r.mu.Lock()
	if r.next == nil {
		r.next = &round[T]{done: make(chan struct{})}
	}
	x := r.next
	if !r.busy {
		if !g.Go(func() { r.run(f) }) {
			r.next = nil
			r.mu.Unlock()
			return none, api.ErrClosed
		}
		r.busy = true
	}
	r.mu.Unlock()
	select {
	case <-x.done:
		return x.v, x.err
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

// run executes one round after another while callers are waiting.
func (r *rounds[T]) run(f func() (T, error)) {
	for {
		r.mu.Lock()
		x := r.next
		r.next, r.busy = nil, x != nil
		r.mu.Unlock()
		if x == nil {
			return
		}
		x.v, x.err = f()
		close(x.done)
	}
}
