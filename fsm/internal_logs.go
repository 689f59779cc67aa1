package fsm

import (
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// InternalPrefix begins the names of the logs that wpd keeps for itself. No user's log can
// have such a name, because CheckName refuses the character.
const InternalPrefix = "$"

// Internal reports whether a name is that of an internal log.
func Internal(name string) bool { return strings.HasPrefix(name, InternalPrefix) }

// NewCreateInternalLog is NewCreateLog for a name that begins with InternalPrefix.
func NewCreateInternalLog(name string, c LogConfig, created fragment.Micros) *fsmpb.Command {
	command := NewCreateLog(name, c, created)
	command.GetCreateLog().Internal = true
	return command
}

// UserLogCount returns the number of logs that are not internal.
func (s *State) UserLogCount() int {
	n := s.LogCount()
	for range s.Logs(InternalPrefix) {
		n--
	}
	return n
}

// checkStoredName is CheckName for a log that may be internal, or a partition.
func checkStoredName(name string) error {
	if Internal(name) {
		return CheckName(strings.TrimPrefix(name, InternalPrefix))
	}
	return CheckLogName(name)
}

func checkNewName(c *fsmpb.CreateLog) error {
	if c.GetInternal() {
		return CheckName(strings.TrimPrefix(c.GetName(), InternalPrefix))
	}
	return CheckName(c.GetName())
}
