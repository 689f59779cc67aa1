package shardlog

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

// writer reports whether a log has a writer. here is its attachment if that is this node, and otherwise 0.
func (s *Set) writer(log fragment.LogID) (here fragment.Attachment, exists bool) {
	me := s.cfg.Meta.Identity()
	s.cfg.Meta.View(func(m *fsm.State) {
		var c *fsm.Chain
		if c, exists = m.Owner(log); exists && c.Node == me {
			l, _ := m.Log(log)
			extent, _ := l.Last()
			here = extent.Attachment
		}
	})
	return here, exists
}

// Place gives a log a writer if it has none, and returns its attachment if this node is the writer; otherwise 0.
// It waits for a take-over.
func (s *Set) Place(ctx context.Context, log fragment.LogID) (here fragment.Attachment, _ error) {
	if here, exists := s.writer(log); exists || log == 0 {
		return here, nil
	}
	o, err := s.cfg.Logs.OpenProducer(ctx, api.OpenRequest{Log: log, Reuse: true})
	if err == nil && o.Closable {
		err = s.cfg.Logs.CloseProducer(ctx, log, o.ID, o.Epoch)
	}
	if err != nil {
		return 0, fmt.Errorf("%w: find a node to coordinate %ss: %v", api.ErrUnavailable, s.cfg.Noun, err)
	}
	err = s.Confirm(ctx)
	here, _ = s.writer(log)
	return here, err
}

// writtenUnder reports whether this node writes the shard's log under an attachment.
func (sh *Shard) writtenUnder(a fragment.Attachment) bool {
	here, _ := sh.set.writer(sh.Log)
	return here == a
}

// configureDurability gives the shard the durability that this node is set to.
func (sh *Shard) configureDurability(ctx context.Context, a fragment.Attachment) {
	cfg := &sh.set.cfg
	if cfg.OwnDurability || !sh.writtenUnder(a) {
		return
	}
	if err := sh.set.SetJournal(ctx, sh.Log, cfg.Journal); err != nil {
		cfg.Logger.Warn(cfg.Noun+"s keep their durability until their coordinator changes", "shard", sh.Name, "journal", !cfg.Journal, "err", err)
	}
}

// SetJournal says whether a shard's log has journal durability. After a change the log moves to another chain,
// which ends its attachment.
func (s *Set) SetJournal(ctx context.Context, log fragment.LogID, journal bool) error {
	var l *fsm.Log
	s.cfg.Meta.View(func(m *fsm.State) { l, _ = m.Log(log) })
	if l == nil || l.Config.Journal == journal {
		return nil
	}
	config := l.Config
	config.Journal = journal
	if _, err := s.cfg.Meta.Propose(ctx, fsm.NewConfigureLog(l.ID, l.ConfigVersion, config)); err != nil {
		return fmt.Errorf("%w: change the durability of %s: %v", api.ErrUnavailable, l.Name, err)
	}
	return nil
}
