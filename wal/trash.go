package wal

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/contract/trash"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/internal/undo"
)

// Trash returns the calls on the trash. It is for the router.
func (s *Service) Trash() api.Trash { return s.undo }

// SetTrashNode gives the trash what it needs from the rest of the node. Call it before the first other call.
func (s *Service) SetTrashNode(n trash.Node) { s.undo.Node = n }

func newUndo(s *Service) *undo.Service {
	stateOf := func(ctx context.Context, m *fsm.Log) (state fragment.LogState, err error) {
		err = s.meta.RetryStale(ctx, func() (err error) {
			state, _, err = s.reads.StateOf(ctx, m)
			return err
		})
		return state, err
	}
	return &undo.Service{Meta: s.meta, Keys: s.keys, StateOf: stateOf, InfoOf: infoOf, Stateless: s.cfg.Stateless}
}
