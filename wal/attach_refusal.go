package wal

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/tasks"
)

// refusalLook is how often a node checks whether it still takes logs, while an attach waits.
const refusalLook = 100 * time.Millisecond

var errRefused = errors.New("this node takes no logs any more")

// attaches holds the attaches in progress, and interrupts them once mayAttach returns an error. A node that cannot reach
// the bucket would otherwise keep their appends waiting for the whole timeout.
type attaches struct {
	tasks     *tasks.Group
	mayAttach func() error

	mu      sync.Mutex
	running map[context.Context]context.CancelCauseFunc // nil unless watch runs
}

// untilRefused runs attach. It returns nil if that was interrupted, so the caller must check again.
func (a *attaches) untilRefused(ctx context.Context, attach func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	a.add(ctx, cancel)
	defer a.remove(ctx)
	err := attach(ctx)
	if errors.Is(context.Cause(ctx), errRefused) {
		return nil
	}
	return err
}

func (a *attaches) add(ctx context.Context, cancel context.CancelCauseFunc) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.running == nil {
		a.running = make(map[context.Context]context.CancelCauseFunc)
		a.tasks.Go(a.watch)
	}
	a.running[ctx] = cancel
}

func (a *attaches) remove(ctx context.Context) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.running, ctx)
}

func (a *attaches) watch() {
	for retry.Sleep(a.tasks.Context(), refusalLook) == nil {
		if !a.check(a.mayAttach() != nil) {
			return
		}
	}
}

// check interrupts all attaches if the node refuses logs. It reports whether any are in progress.
func (a *attaches) check(refused bool) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.running) == 0 {
		a.running = nil
		return false
	}
	if refused {
		for _, cancel := range a.running {
			cancel(errRefused)
		}
	}
	return true
}
