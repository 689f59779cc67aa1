package trash

import (
	"context"
	"log/slog"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// Proposer changes the metadata.
type Proposer interface {
	Propose(context.Context, *fsmpb.Command) (fsm.Result, error)
}

// Purge removes items for good, and logs each with why and the caller's attributes.
// It returns how many of them the trash still had.
func Purge(ctx context.Context, meta Proposer, logger *slog.Logger, items []*fsm.TrashItem, why string, caller ...any) (int, error) {
	if len(items) == 0 {
		return 0, nil
	}
	var ids []fragment.LogID
	for _, item := range items {
		ids = append(ids, item.ID)
	}
	r, err := meta.Propose(ctx, fsm.NewPurgeTrash(ids))
	if err != nil {
		return 0, err
	}
	for _, item := range r.Trash.Removed {
		logger.Info("removed an item from the trash", append([]any{"name", item.Name(), "item", item.ID, "why", why}, caller...)...)
	}
	return len(r.Trash.Removed), nil
}
