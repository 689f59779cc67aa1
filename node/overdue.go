package node

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/wal/api"
)

// overdueDelay keeps overdue work out of the way of a start's first appends.
const overdueDelay = 500 * time.Millisecond

// startOverdue lets a node without peers do the periodic work that its earlier runs have ended too soon for.
func (n *Node) startOverdue() {
	soleWriter := n.peers == nil && !n.cfg.ReadOnly
	if !soleWriter || n.cfg.GC.Interval < 0 || !n.gc.Overdue() {
		return
	}
	done := make(chan struct{})
	n.overdueDone = done
	go func() {
		defer close(done)
		select {
		case <-time.After(overdueDelay):
		case <-n.stopping.Done():
		}
		if n.Err() == nil && !errors.Is(n.logs.Ready(), api.ErrClosed) {
			n.cfg.Jobs.Try(jobs.Collection, func() { n.catchUp(n.draining) })
		}
	}()
	n.closers = append(n.closers, func(context.Context) error {
		<-done
		return nil
	})
}

func (n *Node) catchUp(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(n.router.Streams().SweepNow)
	wg.Go(func() { n.txns.CatchUp(ctx) })
	n.gc.CatchUp(ctx)
}

// awaitOverdue gives that work a part of the close timeout, because the next instance may be as short-lived.
func (n *Node) awaitOverdue() {
	if n.overdueDone == nil {
		return
	}
	select {
	case <-n.overdueDone:
	case <-n.Failed():
	case <-time.After(n.cfg.CloseTimeout / 4):
	}
}
