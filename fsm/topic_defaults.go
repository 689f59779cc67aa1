package fsm

import (
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

const topicDefaultsBytesMax = 1 << 10

// TopicDefaults returns the defaults for new topics as text; docs/internals/format.md specifies it. The state only keeps
// it: the node that proposes a topic applies the defaults.
func (s *State) TopicDefaults() string { return s.topicDefaults }

// NewSetTopicDefaults replaces the TopicDefaults from. Refused with *StaleError if they have changed, and *InvalidError.
func NewSetTopicDefaults(from, defaults string) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_SetTopicDefaults{SetTopicDefaults: &fsmpb.SetTopicDefaults{From: from, Defaults: defaults}}}
}

func (s *State) setTopicDefaults(c *fsmpb.SetTopicDefaults) error {
	sum := func(text string) uint64 { return uint64(fragment.Checksum([]byte(text))) }
	switch {
	case len(c.GetDefaults()) > topicDefaultsBytesMax:
		return &InvalidError{Field: "defaults for topics", Reason: fmt.Sprintf("have more than %d bytes", topicDefaultsBytesMax)}
	case s.topicDefaults != c.GetFrom() && s.topicDefaults != c.GetDefaults():
		return &StaleError{What: "checksum of the defaults for topics", Of: "the cluster", Have: sum(s.topicDefaults), Want: sum(c.GetFrom())}
	}
	s.topicDefaults = c.GetDefaults()
	return nil
}
