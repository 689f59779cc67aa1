package wal

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// attachedCleaning returns the part of a log's attach record about compaction by key.
//
// A recovery undoes the cleanings that its metadata lack, because the bucket still has their input.
// Only a fork that is newer than those metadata needs its base: it never had that input.
func attachedCleaning(m *fsm.Log) *fragment.Cleaning {
	c := fragment.Cleaning{Settings: m.Config.Compaction}
	if attachedFork(m) != nil {
		c.Base = m.Base
	}
	if c == (fragment.Cleaning{}) {
		return nil
	}
	return &c
}
