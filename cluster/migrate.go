package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/trash"
)

// migrate raises the cluster to fsm.LevelServed, and first waits until every member knows that level.
// While it waits, this member keeps its vote and may lead, but holds no lease, so the older members take its logs.
func migrate(ctx context.Context, m *Member) error {
	var waitsFor string
	for {
		changed := m.Changed()
		var level uint64
		var behind []*fsm.Node
		m.View(func(s *fsm.State) {
			level = s.Cluster().Feature
			behind = fsm.NodesBehind(s, fsm.LevelServed)
		})
		if level >= fsm.LevelServed {
			m.config.Waiting("")
			m.renewer.renewNow()
			return nil
		}
		if len(behind) == 0 {
			err := raiseToServed(ctx, m, level)
			overtaken := errs.Has[*fsm.StaleError](err) || errs.Has[*fsm.FeatureError](err) || errs.Has[*fsm.LevelError](err)
			if err != nil && !overtaken {
				return fmt.Errorf("raise the feature level from %d to %d: %w", level, fsm.LevelServed, err)
			}
			continue
		}
		if reason := waitReason(level, behind); reason != waitsFor {
			waitsFor = reason
			m.logger.Warn(reason)
			m.config.Waiting(reason)
		}
		select {
		case <-changed:
		case <-m.failed:
			return m.Err()
		case <-ctx.Done():
			return fmt.Errorf("%s: %w", waitsFor, context.Cause(ctx))
		}
	}
}

// raiseToServed makes the migration. Each of its commands is atomic, and the level comes last, so the next
// start completes a migration that a crash has interrupted.
func raiseToServed(ctx context.Context, m *Member, from uint64) error {
	// From fsm.LevelTrash on, the window is the operator's choice.
	turnsTrashOn := from < fsm.LevelTrash
	if turnsTrashOn {
		if err := m.proposeUntilKnown(ctx, fsm.NewSetTrashWindow(fragment.Micros(trash.DefaultWindow.Microseconds()))); err != nil {
			return err
		}
	}
	if err := m.proposeUntilKnown(ctx, fsm.NewSetFeature(from, fsm.LevelServed)); err != nil {
		return err
	}
	done := fmt.Sprintf("raised the feature level from %d to %d; the earlier release cannot open this deployment any more", from, fsm.LevelServed)
	if turnsTrashOn {
		done += fmt.Sprintf("; turned the trash on, with a window of %.0fh", trash.DefaultWindow.Hours())
	}
	m.logger.Warn(done)
	m.config.Migrated(done)
	return nil
}

func waitReason(level uint64, behind []*fsm.Node) string {
	return fmt.Sprintf("this node waits for the members that run an older version: %s. The cluster has feature level %d, and this version needs %d. "+
		"Restart them with this version, or remove one that is gone with wpd cluster remove", nodeNames(behind), level, fsm.LevelServed)
}

func nodeNames(nodes []*fsm.Node) string {
	names := make([]string, len(nodes))
	for i, n := range nodes {
		names[i] = n.Name
	}
	return strings.Join(names, ", ")
}

// ErrOlderMembers means that a new node was refused, because the cluster waits for its migration.
var ErrOlderMembers = errors.New("the cluster takes no new node while these members run an older version")

// checkMayRegister refuses a new node before the migration. Only a member with a lease gets a vote, so
// replacing the members by such nodes would leave no voter. The node stays unregistered, so a restart is refused too.
func checkMayRegister(m *Member) (err error) {
	m.View(func(s *fsm.State) {
		_, known := s.Node(m.me.Identity)
		behind := fsm.NodesBehind(s, fsm.LevelServed)
		if !known && len(behind) > 0 {
			err = fmt.Errorf("%w: %s. Restart them with this version and their data directories, and then start this node again",
				ErrOlderMembers, nodeNames(behind))
		}
	})
	return err
}

// migrated reports whether the cluster has a feature level that this version serves.
func (c *core) migrated() (ok bool) {
	c.machine.view(func(s *fsm.State) { ok = s.Cluster().Feature >= fsm.LevelServed })
	return ok
}
