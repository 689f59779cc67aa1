package groups

import (
	"fmt"
	"math"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// epochMirrored in Offset.Epoch marks an offset that a mirror has set. No client can commit that epoch. Any commit or
// other reset replaces the mark, and forgetEpochs removes it when the group gets members. So the mark says that
// nothing in this cluster depends on the offset yet. Only imported logs have it.
const epochMirrored = math.MaxUint32

// checkMirrored refuses a mirror's reset that would replace a group's own progress in the topic.
func (s *Service) checkMirrored(t *table, r *logv1.ResetGroupRequest, offsets []Offset) (err error) {
	if !r.GetMirrored() {
		return nil
	}
	s.cfg.Meta.View(func(m *fsm.State) {
		given, ok := m.Log(offsets[0].Log)
		if !ok {
			err = fmt.Errorf("log %d: %w", offsets[0].Log, api.ErrDeleted)
			return
		}
		topic, _ := fsm.SplitPartition(given.Name)
		first, _ := m.Partition(topic, 0)
		switch {
		case first.Import == nil:
			err = fmt.Errorf("%w: no mirror has created topic %q", api.ErrInvalid, topic)
		case r.GetWhileImporting() && !first.Import.Active():
			err = fmt.Errorf("%w: topic %q is promoted", api.ErrForbidden, topic)
		case t.groups[r.GetName()].hasOwnOffset(m, topic, first.Partitions()):
			err = fmt.Errorf("%w: group %q has run or was reset in this cluster, and keeps its offsets in topic %q", api.ErrForbidden, r.GetName(), topic)
		}
	})
	return err
}

// hasOwnOffset reports whether a group, which may be nil, has an offset in a topic that is not a mirror's.
func (g *stored) hasOwnOffset(m *fsm.State, topic string, partitions int) bool {
	if g == nil {
		return false
	}
	for p := range partitions {
		l, ok := m.Partition(topic, p)
		if !ok {
			continue
		}
		if o, has := g.offsets[l.ID]; has && o.Epoch != epochMirrored {
			return true
		}
	}
	return false
}
