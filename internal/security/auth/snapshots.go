package auth

import (
	"strings"

	"github.com/wpd-io/wpd/fragment"
)

// governingName returns the name whose permissions apply to a log. That is its own, unless it is the data log of a
// snapshot. A committed snapshot can only be read, through any log that has it.
func (c *Call) governingName(need Permission, id fragment.LogID, name string) string {
	if !strings.HasPrefix(name, "$") {
		return name
	}
	names, committed := c.a.metadata().SnapshotLogs(id)
	if len(names) == 0 || committed && need&Read == 0 {
		return name
	}
	for _, user := range names {
		if c.who.grants().allow(need, user) {
			return user
		}
	}
	return names[0]
}
