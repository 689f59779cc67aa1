package fsm

import (
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// A program that restores a snapshot pins it. A new snapshot then neither replaces it nor trims the entries after
// it. Other trims pass a pinned snapshot as they pass any older one, so a reader cannot prevent them.

const (
	// pinnedSnapshotsMax bounds the snapshots that a log has only because they are pinned.
	pinnedSnapshotsMax = 8
)

// NewPinSnapshot raises LogSnapshot.PinnedUntil. Refused with *NotFoundError, whose What is "snapshot" or "log".
func NewPinSnapshot(id, data fragment.LogID, until fragment.Micros) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_PinSnapshot{PinSnapshot: &fsmpb.PinSnapshot{Log: uint64(id), Data: uint64(data), UntilMicros: int64(until)}}}
}

func pinSnapshot(s *State, c *fsmpb.PinSnapshot) (Result, error) {
	old, err := s.log(fragment.LogID(c.GetLog()))
	if err != nil {
		return Result{}, err
	}
	i := old.findSnapshot(fragment.LogID(c.GetData()))
	if i < 0 {
		return Result{}, &NotFoundError{What: "snapshot", Key: fmt.Sprintf("%d of log %q", c.GetData(), old.Name)}
	}
	next := *old
	next.Snapshots = slices.Clone(old.Snapshots)
	next.Snapshots[i].PinnedUntil = max(old.Snapshots[i].PinnedUntil, fragment.Micros(c.GetUntilMicros()))
	s.putLog(&next)
	return Result{Log: &next}, nil
}

// withPinnedSnapshots returns the snapshots that a commit leaves: those in kept, whose last is the new one, and
// those that are pinned at its time. Of too many pinned ones the oldest stay, whose restores are nearest to their end.
func (l *Log) withPinnedSnapshots(kept []LogSnapshot) (all []LogSnapshot) {
	added := kept[len(kept)-1]
	pinned := 0
	for _, x := range l.Snapshots {
		switch {
		case slices.Contains(kept, x):
			all = append(all, x)
		case x.PinnedUntil > max(added.Time, 0) && pinned < pinnedSnapshotsMax:
			all = append(all, x)
			pinned++
		}
	}
	return append(all, added)
}
