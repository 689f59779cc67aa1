package node

import (
	"context"

	"github.com/wpd-io/wpd/internal/gc/save"
)

// openSaver keeps the bucket's metadata current. Call it before the logs are opened, so that the
// last checkpoint is written after they have closed, and has their seals.
func (n *Node) openSaver() {
	saver := &save.Saver{Store: n.store.Background(), Meta: n.member, Full: n.reserve.Full, Logger: n.cfg.Logger}
	ran := make(chan struct{})
	n.wg.Go(func() {
		select {
		case <-n.served:
			saver.Run(n.draining)
		case <-n.draining.Done():
		}
		close(ran)
	})
	n.closers = append(n.closers, func(ctx context.Context) error {
		<-ran
		// A node may have failed because its metadata do not fit the bucket.
		if !n.opened() || n.Err() != nil {
			return nil
		}
		ctx, cancel := context.WithTimeout(ctx, n.cfg.CloseTimeout/2)
		defer cancel()
		err := saver.Final(ctx)
		if superseded(n.member) != nil {
			return nil // the recovery's metadata count
		}
		return err
	})
}

// opened reports whether Open has succeeded.
func (n *Node) opened() bool {
	select {
	case <-n.served:
		return true
	default:
		return false
	}
}
