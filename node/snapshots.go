package node

import (
	"context"
	"errors"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// isSnapshotData reports whether this node knows a log as the data log of a snapshot.
func (n *Node) isSnapshotData(log fragment.LogID) (is bool) {
	n.member.View(func(s *fsm.State) {
		if l, ok := s.Log(log); ok {
			_, is = fsm.SnapshotOwner(l.Name)
		}
	})
	return is
}

// expireSnapshots deletes abandoned snapshots, closes the spans of abandoned large values, and searches for unknown ones.
// In the background only the leader does, which avoids double work.
func (n *Node) expireSnapshots(ctx context.Context, all bool) error {
	if !all && !n.member.Leads() {
		return nil
	}
	logs, err := n.router.AwaitLocal(ctx)
	if err != nil {
		return err
	}
	return errors.Join(logs.Snapshots().Expire(ctx), logs.Values().Expire(ctx), logs.Values().SearchAll(ctx))
}
