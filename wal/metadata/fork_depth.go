package metadata

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

const (
	// ForkDepthMax limits the number of logs whose entries a new fork shares. Each fork lists the extents of all of them, so
	// the metadata for a series of forks grows with the square of its length.
	//
	// The proposer checks it, not the state machine: Raft logs and snapshots may hold deeper forks.
	ForkDepthMax = 256

	// RestoreDepthMax bounds a series of restores from the trash. A restore is never refused for its depth, because
	// nobody can trim a deleted log. Instead, a log of this depth takes no entries, so its own restore is no deeper.
	RestoreDepthMax = 2 * ForkDepthMax
)

// ForkDepth returns the number of logs whose entries a fork of source at an LSN would share.
func ForkDepth(source *fsm.Log, at fragment.LSN) int {
	logs := make(map[fragment.LogID]bool)
	for _, x := range source.Shared() {
		if max(x.First, source.First) < at {
			logs[x.Log] = true
		}
	}
	if source.OwnFirst() < at {
		logs[source.ID] = true
	}
	return len(logs)
}

// Depth returns the number of other logs whose entries a log shares.
func Depth(l *fsm.Log) int { return ForkDepth(l, l.Fork.Start()) }
