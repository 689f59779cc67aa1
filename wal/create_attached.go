package wal

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/metadata"
)

// CreateAttached implements streams.Local. Each command of a stateless node takes a write to the bucket, so there
// the command that creates the log also attaches it. The first append then finds that attachment in the metadata, as
// after an attach whose outcome was lost: see adopt. With Raft a command is cheap, and the leader chooses the writer.
func (w streamWriter) CreateAttached(ctx context.Context, name string, c api.LogConfig) (fragment.LogID, error) {
	s := w.s
	var epoch fragment.Epoch
	if s.meta.SoleProposer && !s.meta.ReadOnly && !c.Dedicated && s.mayAttach() == nil {
		shared, err := s.chains.For(ctx, chains.Slot{})
		if err != nil {
			return 0, fmt.Errorf("create log %q: %w", name, apiError(err))
		}
		epoch = shared.Epoch
	}
	create, err := createCommand(ctx, s, name, c)
	if err != nil {
		return 0, err
	}
	create.GetCreateLog().AttachTo = uint64(epoch)
	r, err := s.meta.Propose(ctx, create)
	if err != nil {
		return 0, metadata.Refusal(err)
	}
	return r.Log.ID, nil
}
