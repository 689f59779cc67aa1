package node

import (
	"context"
	"errors"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/cursors"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal/api"
)

// openCursors makes the cursor service. Its rounds end as soon as the node begins to close.
func (n *Node) openCursors(logs cursors.Logs) {
	c := cursors.Config{Meta: n.member, Logs: logs, HideNames: n.cfg.hidesLogNames(), Logger: n.cfg.Logger}
	if n.service != nil {
		c.AtWriter = n.service.cursorsAtWriter
	}
	n.cursors = cursors.New(n.draining, c)
	n.closers = append(n.closers, func(context.Context) error {
		n.cursors.Close()
		return nil
	})
}

func (s *service) cursorsAtWriter(ctx context.Context, log fragment.LogID, repeatable bool, f func(context.Context, api.Cursors) error) error {
	_, err := atWriter(ctx, s, log, repeatable, func(ctx context.Context, at api.Service) (nothing, error) {
		if remote, ok := at.(*client.Service); ok {
			return nothing{}, f(ctx, remote)
		}
		return nothing{}, f(ctx, nil)
	})
	return err
}

// expire applies retention, after the holds have followed their cursors.
func (n *Node) expire(ctx context.Context, all bool) ([]fsm.Expiry, error) {
	maintainErr := n.cursors.Maintain(ctx, all)
	trims, err := n.retention.Run(ctx, all)
	return trims, errors.Join(maintainErr, err)
}

// isInternal reports whether this node knows a log as an internal one.
func (n *Node) isInternal(log fragment.LogID) (internal bool) {
	n.member.View(func(s *fsm.State) {
		l, ok := s.Log(log)
		internal = ok && fsm.Internal(l.Name)
	})
	return internal
}
