package wpd

import (
	"context"
	"sync"
	"time"

	"github.com/wpd-io/wpd/wal/logservice"
)

// snapshotPin keeps a snapshot from being replaced, from one logservice.PinInterval after its start until stop. It
// is an aid to a restore, whose result does not depend on it. Safe for concurrent use.
type snapshotPin struct {
	log *Log
	id  LogID

	mu    sync.Mutex
	timer *time.Timer // nil: it is stopped
}

func startPin(l *Log, id LogID) *snapshotPin {
	p := &snapshotPin{log: l, id: id}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.timer = time.AfterFunc(logservice.PinInterval, p.renew)
	return p
}

// pinSnapshot makes one call.
func (l *Log) pinSnapshot(ctx context.Context, id LogID) error {
	if err := l.client.check(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, logservice.PinInterval)
	defer cancel()
	return l.client.service.PinSnapshot(ctx, l.id, id)
}

func (p *snapshotPin) renew() {
	ctx := p.log.client.reads
	_ = p.log.pinSnapshot(ctx, p.id) // the lease outlasts several failures, and the reader notices if its snapshot is gone
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.timer != nil && ctx.Err() == nil {
		p.timer.Reset(logservice.PinInterval)
	}
}

// stop lets the pin expire. p may be nil.
func (p *snapshotPin) stop() {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.timer != nil {
		p.timer.Stop()
		p.timer = nil
	}
}
