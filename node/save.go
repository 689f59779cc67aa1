package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/wal/api"
)

// withSaver starts to keep the bucket's metadata current. The closer that it returns writes the
// last checkpoint after closeLogs, so that it has the seals.
func (n *Node) withSaver(closeLogs func(context.Context) error) func(context.Context) error {
	saver := n.saver
	ran := make(chan struct{})
	run := n.cfg.Jobs.Add(n.draining, saver.Job())
	n.wg.Go(func() {
		select {
		case <-n.served:
		case <-n.draining.Done():
		}
		run()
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
		if saveErr != nil && !n.cfg.Stateless { // a stateless node's records have every change
			saveErr = fmt.Errorf("%w; their latest changes may be only in the data directories", saveErr)
		}
		return errors.Join(closeErr, saveErr)
	}
}

// saveWhileOpening writes a stateless node's first checkpoint while it seals. So even a node that
// crashes again and again leaves few records to the next start. A large checkpoint would
// slow the start down, so it is left to the saver's job.
func (n *Node) saveWhileOpening() {
	var logs int
	n.member.View(func(s *fsm.State) { logs = s.LogCount() })
	if logs > metalog.FewLogs {
		return
	}
	ended := make(chan struct{})
	n.wg.Go(func() {
		defer close(ended)
		n.cfg.Jobs.Try(jobs.Checkpoint, func() {
			if err := n.saver.SaveUrgent(n.draining); err != nil {
				n.cfg.Logger.Debug("the first checkpoint is not written yet", "err", err) // the saver tries again, and reports
			}
		})
	})
	n.closers = append(n.closers, func(context.Context) error {
		<-ended
		return nil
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
