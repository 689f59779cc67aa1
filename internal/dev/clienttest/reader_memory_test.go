package clienttest

import (
	"bytes"
	"fmt"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/api"
)

// These tests measure the whole process, so no test of this package may be parallel.

// leastAllocated returns the fewest bytes that one of some calls has allocated. That leaves out the node's
// background work, and the calls that have found a pool empty.
func leastAllocated(call func()) uint64 {
	var sizes []uint64
	for range 30 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		call()
		runtime.ReadMemStats(&after)
		sizes = append(sizes, after.TotalAlloc-before.TotalAlloc)
	}
	return slices.Min(sizes)
}

// poolsDrop reports whether the race detector makes each sync.Pool drop some of what it is given.
func poolsDrop() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

func TestShortReadsTakeLittleMemory(t *testing.T) {
	const entries = 2000
	n := openReadNode(t, 0)
	for _, kind := range logKinds {
		n.eachClient(t, n.fill(t, kind, entries, 1000, 1), func(client string, log *wpd.Log) {
			allocated := leastAllocated(func() { readOne(t, log, 900, wpd.Limit(1)) })
			usesManyBuffers := client == "dialled" // gRPC takes one for each frame
			if !usesManyBuffers || !poolsDrop() {
				require.Less(t, allocated, uint64(64<<10), "%s, %s", kind, client)
			}

			var kept []wpd.Entry
			for lsn := wpd.LSN(1); lsn < entries; lsn += 333 {
				kept = append(kept, readOne(t, log, lsn))
			}
			for _, lsn := range []wpd.LSN{1, 1000, 1001, entries} {
				e, err := log.Get(t.Context(), lsn)
				require.NoError(t, err)
				kept = append(kept, e)
			}
			for _, e := range kept { // their buffers have served other reads by now
				want := entryAt(e.LSN)
				require.Equal(t, want.Data, e.Data, "%s, %s", kind, client)
				require.Equal(t, want.Headers, e.Headers, "%s, %s", kind, client)
			}
			// The batches of these 11 reads would be 11 MiB.
			require.Less(t, pinnedBy(kept), int64(2<<20), "%s, %s", kind, client)
		})
	}
}

func TestEntriesOfAReplayPinOnlyTheirBatch(t *testing.T) {
	const entries = 5000
	n := openReadNode(t, 0)
	for _, kind := range []string{"plain", "encrypted"} {
		n.eachClient(t, n.fill(t, kind, entries, 5, 200), func(client string, log *wpd.Log) {
			var kept []wpd.Entry
			for e, err := range log.Read(t.Context(), wpd.Earliest) {
				require.NoError(t, err)
				if e.LSN%250 == 0 {
					kept = append(kept, e)
				}
			}
			// The 20 batches have 100 KiB, and their chunks 4 MiB.
			require.Less(t, pinnedBy(kept), int64(1<<20), "%s, %s", kind, client)
		})
	}
}

func TestEntriesOfAReplayAreTheCallers(t *testing.T) {
	const entries = 4000
	n := openReadNode(t, 0)
	for _, kind := range logKinds {
		n.eachClient(t, n.fill(t, kind, entries, 500, 1), func(client string, log *wpd.Log) {
			var kept []wpd.Entry
			for e, err := range log.Read(t.Context(), wpd.Earliest) {
				require.NoError(t, err)
				kept = append(kept, e)
			}
			require.Len(t, kept, entries)
			readOne(t, log, 1, wpd.Limit(1)) // this overwrites a buffer that the replay has freed
			for _, e := range kept {
				want := entryAt(e.LSN)
				same := bytes.Equal(want.Data, e.Data) && bytes.Equal(want.Headers[0].Value, e.Headers[0].Value)
				require.True(t, same, "%s, %s: LSN %d", kind, client, e.LSN)
				clear(e.Data) // the next client must not see this
			}
		})
	}
}

// TestLongReplayBypassesTheCache changes every entry of a replay that is longer than the cache, alone and beside a rival.
func TestLongReplayBypassesTheCache(t *testing.T) {
	const slices, perSlice = 24, 1000
	c := node.Config{Bucket: "mem://"}
	c.Log.CacheBytes = 4 << 20
	c.Log.PrefetchBytes = 2 << 20
	n, err := node.Open(t.Context(), c)
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Close()) }()
	log, err := n.Client().Log(t.Context(), readNode{embedded: n.Client()}.fillLarge(t, slices, perSlice))
	require.NoError(t, err)

	privateChunks := func(o api.ReadMemory) (private int) {
		stream, err := n.Logs().Read(t.Context(), api.ReadRequest{Log: log.ID(), Memory: &o})
		require.NoError(t, err)
		defer func() { require.NoError(t, stream.Close()) }()
		for range slices {
			chunk, err := stream.Next(t.Context())
			require.NoError(t, err)
			if chunk.Private {
				private++
			}
		}
		return private
	}
	require.Zero(t, privateChunks(api.ReadMemory{FreesChunks: true}))
	embedded := api.ReadMemory{FreesChunks: true, PrivateChunks: true}
	require.InDelta(t, slices-6, privateChunks(embedded), 3, "all but those that fill the cache, or are in it")

	readAndChange := func() error {
		read := 0
		for e, err := range log.Read(t.Context(), wpd.Earliest) {
			if err != nil {
				return err
			}
			if !bytes.Equal(e.Data[:1<<10], entryAt(e.LSN).Data) {
				return fmt.Errorf("LSN %d has changed", e.LSN)
			}
			clear(e.Data)
			read++
		}
		if read != slices*perSlice {
			return fmt.Errorf("%d entries were read", read)
		}
		return nil
	}
	require.NoError(t, readAndChange())
	var rivals errgroup.Group
	for range 3 {
		rivals.Go(readAndChange)
	}
	require.NoError(t, rivals.Wait())

	other, err := log.Reader(t.Context(), wpd.From(10*perSlice))
	require.NoError(t, err)
	defer func() { require.NoError(t, other.Close()) }()
	_, err = other.Next(t.Context())
	require.NoError(t, err)
	require.Zero(t, privateChunks(embedded), "the other reader may want them from the cache")
}

// A replay of small slices leaves most of the cache alone, and prefetches little from a store on this machine.
func TestSingleReplayTakesLittleMemory(t *testing.T) {
	const slices, perSlice, cacheBytes = 120, 400, 36 << 20
	c := node.Config{Stateless: true, Bucket: "file://" + filepath.ToSlash(t.TempDir()), Jobs: jobs.Held()}
	c.Log.CacheBytes = cacheBytes
	n, err := node.Open(t.Context(), c)
	require.NoError(t, err)
	name := readNode{embedded: n.Client()}.fillLarge(t, slices, perSlice)
	require.NoError(t, n.Close())
	n, err = node.Open(t.Context(), c)
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Close()) }()
	log, err := n.Client().Log(t.Context(), name)
	require.NoError(t, err)

	embedded := api.ReadMemory{FreesChunks: true, PrivateChunks: true}
	stream, err := n.Logs().Read(t.Context(), api.ReadRequest{Log: log.ID(), Memory: &embedded})
	require.NoError(t, err)
	defer func() { require.NoError(t, stream.Close()) }()
	var cached int
	var prefetched int64
	for range slices {
		chunk, err := stream.Next(t.Context())
		require.NoError(t, err)
		if !chunk.Private {
			cached += chunk.Batches[0].Len()
		}
		prefetched = max(prefetched, n.Logs().Prefetched())
	}
	require.Less(t, cached, cacheBytes*3/4)
	require.Less(t, prefetched, int64(14<<20))
}

// A long replay from a store on this machine takes its first slices out of the cache again. A short read leaves them there.
func TestLongLocalReplayLeavesTheCacheEmpty(t *testing.T) {
	const slices, perSlice, cacheBytes = 24, 1000, 16 << 20
	c := node.Config{Stateless: true, Bucket: "file://" + filepath.ToSlash(t.TempDir()), Jobs: jobs.Held()}
	c.Log.CacheBytes = cacheBytes
	n, err := node.Open(t.Context(), c)
	require.NoError(t, err)
	name := readNode{embedded: n.Client()}.fillLarge(t, slices, perSlice)
	require.NoError(t, n.Close())
	n, err = node.Open(t.Context(), c)
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Close()) }()
	log, err := n.Client().Log(t.Context(), name)
	require.NoError(t, err)

	for _, err := range log.Read(t.Context(), wpd.Earliest) {
		require.NoError(t, err)
	}
	require.Less(t, n.Stats().GetCacheBytes(), uint64(1<<20))
	readOne(t, log, 1)
	require.Greater(t, n.Stats().GetCacheBytes(), uint64(1<<20))
}

// fillLarge makes a log with one batch in each fragment, and returns its name. Each entry begins with that of entryAt.
func (n readNode) fillLarge(t *testing.T, batches, perBatch int) string {
	log, err := n.embedded.Create(t.Context(), "large", wpd.LogConfig{})
	require.NoError(t, err)
	w, err := log.Writer(t.Context())
	require.NoError(t, err)
	for i := range batches {
		batch := make([]wpd.Entry, perBatch)
		for j := range batch {
			batch[j].Data = append(entryAt(wpd.LSN(1+i*perBatch+j)).Data, make([]byte, 100)...)
		}
		_, err := w.AppendBatch(t.Context(), batch)
		require.NoError(t, err)
	}
	require.NoError(t, w.Close())
	return log.Name()
}
