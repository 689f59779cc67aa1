package auth

import (
	"strings"

	"github.com/wpd-io/wpd/fragment"
)

// snapshotMetadata is an optional part of Metadata.
type snapshotMetadata interface {
	// SnapshotLogs returns the names of the logs that have a snapshot with that data log. For an unfinished
	// snapshot, it is the log that the snapshot was begun for. It returns none for any other log.
	SnapshotLogs(data fragment.LogID) (names []string, committed bool)
}

// governingName returns the name whose permissions apply to a log. That is its own, unless it is the data log of a
// snapshot. A committed snapshot can only be read, through any log that has it.
func (c *Call) governingName(need Permission, id fragment.LogID, name string) string {
	if !strings.HasPrefix(name, "$") {
		return name
	}
	meta, ok := c.a.metadata().(snapshotMetadata)
	if !ok {
		return name
	}
	names, committed := meta.SnapshotLogs(id)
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
