package memory

import (
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/internal/limits/memlimit"
	"github.com/wpd-io/wpd/wal"
)

func TestGoStaysBelowTheNodesLimit(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	var c wal.Settings
	PrepareWithin(&c, 512<<20)
	c.OnJournalBuffer(256 << 20)
	require.EqualValues(t, 512<<20-outsideHeap+len(ballast), debug.SetMemoryLimit(-1))
}

func TestFullCacheIsNoShortage(t *testing.T) {
	require.EqualValues(t, 348, inUseMax(wal.Settings{}, 512<<20-outsideHeap)>>20, "the figures of docs/operations/cost.md")
	require.EqualValues(t, 732, inUseMax(wal.Settings{}, 1<<30-outsideHeap)>>20)

	const total = 16 << 30
	for _, cache := range []int64{8 << 30, 14 << 30, 16 << 30, 64 << 30} {
		c := wal.Settings{CacheBytes: cache}.WithDefaults()
		plan := listenerbudget.Divide(listenerbudget.Wants{Memory: total, Buffer: c.BufferBytes, Cache: cache, Prefetch: c.PrefetchNodeBytes})
		mark := inUseMax(c, total-outsideHeap)
		require.Greater(t, mark, plan.Cache+c.BufferBytes, "a cache of %d GiB", cache>>30)
		require.LessOrEqual(t, mark, int64(total-outsideHeap-garbageMin))
	}
}

func TestMemoryForLogs(t *testing.T) {
	for total, want := range map[int64]int64{160: 12, 256: 36, 512: 84, 1024: 450, 1536: 834, 2048: 1126, 4096: 2252} {
		ceiling := max(total<<20-outsideHeap, total<<19)
		require.Equal(t, want, forLogs(wal.Settings{}, total<<20, ceiling)>>20, "the figure of docs/operations/cost.md for %d MiB", total)
	}
}

func TestWhatIsInUseCountsAgainstTheNodesLimit(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "off") // the limit holds without Go's
	defer memlimit.Set(nil)
	PrepareWithin(&wal.Settings{}, 128<<20)
	runtime.GC()
	require.NoError(t, memlimit.Admit("new producer", 0))

	metadata := make([]byte, 48<<20)
	runtime.GC()
	require.ErrorContains(t, memlimit.Admit("new producer", 0), "a memory_limit of 128 MiB allows 48 MiB")
	require.NotEmpty(t, memlimit.Shortage())
	runtime.KeepAlive(metadata)
	require.Eventually(t, func() bool { return memlimit.Admit("new producer", 0) == nil }, time.Minute, 10*time.Millisecond,
		"refusals cause the collection that finds the memory free")
}
