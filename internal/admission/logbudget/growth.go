package logbudget

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// MayGrow reports whether a command is of a kind that the budget may refuse. It needs no metadata, so other commands
// pay nothing for the budget.
func MayGrow(c *fsmpb.Command) bool {
	switch c.GetCommand().(type) {
	case *fsmpb.Command_CreateLog:
		return !c.GetCreateLog().GetInternal() // existing logs need their bases and shards
	case *fsmpb.Command_ForkLog, *fsmpb.Command_CreateTopic, *fsmpb.Command_ForkTopic, *fsmpb.Command_CreateImport,
		*fsmpb.Command_ConfigureTopic, *fsmpb.Command_RestoreTrash, *fsmpb.Command_BeginSnapshot:
		return true
	}
	return false
}

// growth returns what a command adds, and whether it needs room at all. One that the state machine will refuse for its
// name needs none, so that its proposer learns that the log exists.
func growth(s *fsm.State, c *fsmpb.Command) (added fsm.Footprint, needsRoom bool) {
	switch k := c.GetCommand().(type) {
	case *fsmpb.Command_CreateLog:
		return newLogs(s, k.CreateLog, 1)
	case *fsmpb.Command_ForkLog:
		return newLogs(s, k.ForkLog.GetCreate(), 1)
	case *fsmpb.Command_CreateTopic:
		return newTopic(s, k.CreateTopic)
	case *fsmpb.Command_ForkTopic:
		return newTopic(s, k.ForkTopic.GetCreate())
	case *fsmpb.Command_CreateImport:
		return newTopic(s, k.CreateImport.GetCreate())
	case *fsmpb.Command_ConfigureTopic:
		return newPartitions(s, k.ConfigureTopic)
	case *fsmpb.Command_RestoreTrash:
		return restored(s, k.RestoreTrash)
	case *fsmpb.Command_BeginSnapshot:
		// A log that has a snapshot must be able to replace it, or it could not be trimmed any more.
		l, ok := s.Log(fragment.LogID(k.BeginSnapshot.GetLog()))
		return fsm.Footprint{Logs: 1}, ok && len(l.Snapshots) == 0
	}
	return fsm.Footprint{}, false
}

func newTopic(s *fsm.State, c *fsmpb.CreateLog) (fsm.Footprint, bool) {
	return newLogs(s, c, max(int(c.GetConfig().GetTopic().GetPartitions()), 1))
}

func newLogs(s *fsm.State, c *fsmpb.CreateLog, n int) (fsm.Footprint, bool) {
	_, taken := s.Partition(c.GetName(), 0)
	return footprint(n, c.GetName(), c.GetCreator(), c.GetConfig()), !taken
}

func newPartitions(s *fsm.State, c *fsmpb.ConfigureTopic) (fsm.Footprint, bool) {
	first, ok := s.Log(fragment.LogID(c.GetLog()))
	if !ok {
		return fsm.Footprint{}, false
	}
	n := int(c.GetConfig().GetTopic().GetPartitions()) - first.Partitions()
	return footprint(n, first.Name, c.GetCreator(), c.GetConfig()), n > 0
}

// restored counts nothing, because the new logs take the place of the item's copies. A restore may also keep the item,
// so it is still refused above the limit.
func restored(s *fsm.State, c *fsmpb.RestoreTrash) (fsm.Footprint, bool) {
	_, found := s.TrashItem(fragment.LogID(c.GetItem()))
	_, taken := s.Partition(c.GetName(), 0)
	return fsm.Footprint{}, found && !taken
}

func footprint(logs int, name, creator string, c *fsmpb.LogConfig) fsm.Footprint {
	each := len(name) + len(creator) + len(c.GetZone()) + len(c.GetAttributes()) + len(c.GetTopic().GetSettings())
	return fsm.Footprint{Logs: int64(logs), Bytes: int64(logs * each)}
}
