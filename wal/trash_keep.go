package wal

import (
	"cmp"
	"context"
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/trash"
)

// keepTimeout bounds how long the trash delays a change. The change must not fail for the trash's sake.
const keepTimeout = 5 * time.Second

// trashOptions says how the trash treats a change.
type trashOptions struct {
	// Routine marks a program's trim, or a deletion that the log's own settings ask for. The trash keeps nothing of it.
	Routine bool
	// Owner is the token whose share of the trash the change takes, if the caller has no token.
	Owner string
	// Expired marks an expiry after a gap in time. It takes the share of trash.ExpiryOwner, whoever has caused it.
	Expired bool
}

// forExpiry returns the options for the deletion of a stream that has expired. The trash keeps it if it was created
// before a recent gap in time, and there is room.
func (s *Trash) forExpiry(l *fsm.Log) trashOptions {
	var keep bool
	s.meta.View(func(m *fsm.State) {
		gap := s.gaps.Look(m)
		keep = gap.Recent && l.Created < gap.Time && trash.ExpiryRoom(m) > 0
	})
	return trashOptions{Routine: !keep, Expired: keep}
}

// propose proposes a command. If that deletes a log or topic, or releases entries by a new configuration or
// a trim, the trash keeps the logs as they were.
func (s *Trash) propose(ctx context.Context, c *fsmpb.Command) (fsm.Result, error) {
	return s.proposeWith(ctx, c, trashOptions{})
}

// proposeWith is propose with options.
func (s *Trash) proposeWith(ctx context.Context, c *fsmpb.Command, o trashOptions) (fsm.Result, error) {
	// The state machine decides whether the trash is on, because another node may just have turned it on.
	if !o.Routine {
		fsm.KeepInTrash(c, &fsmpb.KeepInTrash{TimeMicros: int64(nowMicros()), Owner: o.owner(ctx)})
	}
	s.meta.View(func(m *fsm.State) { fsm.DateDeletion(m, c, nowMicros()) })
	r, err := s.meta.Propose(ctx, c)
	if err == nil && r.Trash != nil {
		s.kept(ctx, r.Trash)
	}
	return r, err
}

// owner returns whose share of the trash a change takes.
func (o trashOptions) owner(ctx context.Context) string {
	if o.Expired {
		return trash.ExpiryOwner
	}
	return cmp.Or(auth.From(ctx).Creator(), o.Owner)
}

// kept logs what a command did to the trash, and keeps the positions in the new item.
func (s *Trash) kept(ctx context.Context, change *fsm.TrashChange) {
	logger := s.meta.Logger
	for _, item := range change.Removed {
		logger.Warn("removed an item from the trash", "name", item.Name(), "item", item.ID, "why", "its owner's share of the trash is full", "token", item.Owner)
	}
	if change.Full {
		logger.Warn("a change cannot be undone: the trash is full", "token", auth.From(ctx).Creator())
	}
	item := change.Kept
	if item == nil {
		return
	}
	logger.Info("kept in the trash", "name", item.Name(), "item", item.ID, "reason", trashReasons[item.Reason])
	if s.node.Positions == nil {
		return
	}
	ctx, cancel := retry.Detach(ctx, keepTimeout)
	defer cancel()
	if err := s.node.Positions.Keep(ctx, item); err != nil {
		logger.Warn("keep the positions of groups and cursors in the trash", "name", item.Name(), "item", item.ID, "err", err)
	}
}
