package node

import (
	"context"
	"errors"

	"github.com/wpd-io/wpd/internal/gc/save"
	"github.com/wpd-io/wpd/wal/api"
)

// withSaver starts to keep the bucket's metadata current. The closer that it returns writes the
// last checkpoint after closeLogs, so that it has the seals.
func (n *Node) withSaver(closeLogs func(context.Context) error) func(context.Context) error {
	saver := &save.Saver{Store: n.store.Background(), Meta: n.member, Full: n.reserve.Full, Logger: n.cfg.Logger}
	n.saver = saver
	ran := make(chan struct{})
	n.wg.Go(func() {
		select {
		case <-n.served:
			saver.Run(n.draining)
		case <-n.draining.Done():
		}
		close(ran)
	})
	return func(ctx context.Context) error {
		// A node whose logs were closed under it, as by a simulated crash, does not stop cleanly.
		clean := n.opened() && !errors.Is(n.logs.Ready(), api.ErrClosed)
		closeErr := closeLogs(ctx)
		<-ran
		// A node may have failed because its metadata do not fit the bucket.
		if !clean || n.Err() != nil {
			return closeErr
		}
		ctx, cancel := context.WithTimeout(ctx, n.cfg.CloseTimeout/2)
		defer cancel()
		saveErr := saver.Final(ctx)
		if superseded(n.member) != nil {
			return closeErr // the recovery's metadata count
		}
		return errors.Join(closeErr, saveErr)
	}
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
