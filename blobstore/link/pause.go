package link

import (
	"context"
	"sync"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
)

// drainCheck is how often Pause looks at the transfers in flight.
const drainCheck = 10 * time.Millisecond

// Pause keeps all new transfers waiting, small ones too, until resume is called. It returns when none is in flight,
// or ctx ends.
func (l Link) Pause(ctx context.Context) (resume func()) {
	if l.Up == nil {
		return func() {}
	}
	p := l.Up.pause
	p.begin()
	for l.Up.State().InFlight+l.Down.State().InFlight > 0 {
		if retry.Sleep(ctx, drainCheck) != nil {
			break
		}
	}
	return p.end
}

// pause is shared by both directions.
type pause struct {
	mu      sync.Mutex
	callers int
	over    chan struct{} // nil unless there are callers
}

func (p *pause) begin() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.callers++
	if p.callers == 1 {
		p.over = make(chan struct{})
	}
}

func (p *pause) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.callers--
	if p.callers == 0 {
		close(p.over)
		p.over = nil
	}
}

func (p *pause) wait(ctx context.Context) error {
	p.mu.Lock()
	over := p.over
	p.mu.Unlock()
	if over == nil {
		return nil
	}
	select {
	case <-over:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
