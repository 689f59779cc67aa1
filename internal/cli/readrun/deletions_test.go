package readrun

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

func TestSlowReadMissesAnExpiredTombstone(t *testing.T) {
	slow := deletionCheck{from: 1, began: time.Now().Add(-time.Hour)}
	info := wpd.LogInfo{First: 1, Cleaning: wpd.CleaningInfo{DroppedTombstone: 2, Time: time.Now()}}
	require.False(t, slow.missed(info), "a read within the tombstone age")
	info.Config.Compaction.TombstoneAge = time.Minute
	require.True(t, slow.missed(info), "a read during which a tombstone has expired")
}
