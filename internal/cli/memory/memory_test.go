package memory

import (
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/wal"
)

func TestMemoryLimit(t *testing.T) {
	require.EqualValues(t, (96+96+152)<<20, Limit(wal.Settings{}))
	require.EqualValues(t, (24+152)<<20, Limit(wal.Settings{Window: 1, FragmentBytes: 64 << 10, CacheBytes: -1}))
	require.EqualValues(t, (50+10+152)<<20, Limit(wal.Settings{BufferBytes: 50 << 20, CacheBytes: 10 << 20}))
}

func TestLimitRisesWithTheJournalBuffer(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	var c wal.Settings
	Prepare(&c)
	before := debug.SetMemoryLimit(-1)
	require.EqualValues(t, Limit(c)+int64(len(ballast)), before)
	c.OnJournalBuffer(96 << 20)
	require.EqualValues(t, before+96<<20, debug.SetMemoryLimit(-1))
}
