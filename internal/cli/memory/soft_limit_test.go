package memory

import (
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/base/uncleared"
	"github.com/wpd-io/wpd/wal"
)

// TestLimitsOfTheDocs has the figures of docs/reference/configuration.md, in MiB.
func TestLimitsOfTheDocs(t *testing.T) {
	b := bounds{floor: Limit(wal.Settings{}), ceiling: 4<<30 - outsideHeap}
	for inUse, want := range map[int64]int64{0: 344, 306: 344, 307: 346, 1000: 1732, 3000: 4016, 5000: 4016} {
		require.Equal(t, want, b.limit(inUse<<20, 0)>>20, "%d MiB in use", inUse)
	}
	require.EqualValues(t, 500, b.limit(300<<20, 200<<20)>>20, "metadata leave room for as much garbage")
}

func TestLimitFollowsTheHeap(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	await := func(what string, reached func(limit int64) bool) {
		require.Eventually(t, func() bool {
			runtime.GC()
			return reached(debug.SetMemoryLimit(-1) - int64(len(ballast)))
		}, time.Minute, time.Millisecond, what)
	}
	var c wal.Settings
	PrepareWithin(&c, 8<<30)
	metadata := uncleared.Bytes(400 << 20)
	await("it rises", func(limit int64) bool { return limit > 500<<20 && limit < 700<<20 })
	PrepareWithin(&c, 512<<20)
	await("it stays within the node's limit", func(limit int64) bool { return limit == 512<<20-outsideHeap })
	runtime.KeepAlive(metadata)
	await("it falls", func(limit int64) bool { return limit == Limit(c) })
}
