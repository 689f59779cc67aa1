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
		*fsmpb.Command_ConfigureTopic:
		return true
	}
	return false
}

// Unnamed returns a command that needs room for so many logs. It is only for checks, by callers whose own command
// does not tell whether its logs replace others: a snapshot, or a restore from the trash.
func Unnamed(logs int) *fsmpb.Command {
	config := &fsmpb.LogConfig{Topic: &fsmpb.Topic{Partitions: uint32(logs)}}
	return &fsmpb.Command{Command: &fsmpb.Command_CreateTopic{CreateTopic: &fsmpb.CreateLog{Config: config}}}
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

func footprint(logs int, name, creator string, c *fsmpb.LogConfig) fsm.Footprint {
	each := len(name) + len(creator) + len(c.GetZone()) + len(c.GetAttributes()) + len(c.GetTopic().GetSettings())
	return fsm.Footprint{Logs: int64(logs), Bytes: int64(logs * each)}
}
