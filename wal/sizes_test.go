package wal_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
)

func TestSizesFollowSpareMemory(t *testing.T) {
	type sizes struct{ window, bufferMiB, prefetchMiB, prefetchTotalMiB int64 }
	const spare = 512 << 20
	for name, c := range map[string]struct {
		given wal.Config
		want  sizes
	}{
		"none":            {wal.Config{}, sizes{12, 96, 64, 64}},
		"some":            {wal.Config{SpareBytes: spare}, sizes{44, 352, 320, 320}},
		"much":            {wal.Config{SpareBytes: 1 << 50}, sizes{64, 512, 640, 640}},
		"window is set":   {wal.Config{SpareBytes: spare, Window: 8}, sizes{8, 96, 320, 320}},
		"small fragments": {wal.Config{FragmentBytes: 1 << 20}, sizes{12, 24, 64, 64}},
		"bytes are set":   {wal.Config{SpareBytes: spare, BufferBytes: 30 << 20, PrefetchBytes: 1 << 20, PrefetchNodeBytes: 2 << 20}, sizes{44, 30, 1, 2}},
	} {
		got := c.given.WithDefaults().WithDefaults() // the second call changes nothing
		require.Equal(t, c.want, sizes{int64(got.Window), got.BufferBytes >> 20, got.PrefetchBytes >> 20, got.PrefetchNodeBytes >> 20}, name)
	}
}

// startWithin opens a node with a memory limit, and a log with a writer.
func startWithin(t *testing.T, memoryLimit int64, c wal.Config) (*testcluster.Proc, *wpd.Log, *wpd.Writer) {
	t.Helper()
	world := &testcluster.World{Raw: blobtest.NewMem(), Config: node.Config{Log: c.Settings, MemoryLimit: memoryLimit, Jobs: jobs.Held()}}
	p, err := world.Start(t.Context())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, p.Stop()) })
	log, err := p.Client().Create(t.Context(), "a", wpd.LogConfig{})
	require.NoError(t, err)
	w, err := log.Writer(t.Context())
	require.NoError(t, err)
	return p, log, w
}

// The creates that a node starts while the store answers none.
func TestWindowByMemoryLimit(t *testing.T) {
	const small, full = 10, 64 << 10
	for name, c := range map[string]struct {
		memoryLimit int64
		window      uint32
		entryBytes  int
		want        uint64
	}{
		"no limit":                  {entryBytes: full, want: 12},
		"1 GiB":                     {memoryLimit: 1 << 30, entryBytes: full, want: 12},
		"2 GiB":                     {memoryLimit: 2 << 30, entryBytes: full, want: 44},
		"2 GiB, small load":         {memoryLimit: 2 << 30, entryBytes: small, want: 8},
		"window is set":             {memoryLimit: 2 << 30, window: 20, entryBytes: full, want: 20},
		"window is set, small load": {memoryLimit: 2 << 30, window: 20, entryBytes: small, want: 20},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				p, _, w := startWithin(t, c.memoryLimit, wal.Config{Window: c.window, FragmentBytes: full})
				_, err := w.Append(t.Context(), nil)
				require.NoError(t, err)
				before := p.Faults.Count(blobtest.Create)
				p.Faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: "chains/", Delay: time.Second})
				for range 50 {
					w.AppendAsync(t.Context(), wpd.Entry{Data: make([]byte, c.entryBytes)})
					time.Sleep(5 * time.Millisecond)
				}
				require.EqualValues(t, c.want, p.Faults.Count(blobtest.Create)-before)
				require.NoError(t, w.Close())
			})
		})
	}
}

// Beside other readers, only large slices are prefetched more than 16 ahead. A memory limit without spare memory allows 64 MiB.
func TestPrefetchByMemoryLimit(t *testing.T) {
	for name, c := range map[string]struct {
		memoryLimit int64
		sliceBytes  int
		others      int // readers, which each hold one slice
		want        int64
	}{
		"no limit":                          {sliceBytes: 1 << 20, want: 64},
		"1 GiB":                             {memoryLimit: 1 << 30, sliceBytes: 1 << 20, want: 51},
		"2 GiB":                             {memoryLimit: 2 << 30, sliceBytes: 1 << 20, want: 64},
		"2 GiB, small slices":               {memoryLimit: 2 << 30, sliceBytes: 50_000, want: 64},
		"2 GiB, tiny slices":                {memoryLimit: 2 << 30, sliceBytes: 20_000, want: 70},
		"2 GiB, small slices, many readers": {memoryLimit: 2 << 30, sliceBytes: 50_000, others: 4, want: 16 + 4},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				p, log, w := startWithin(t, c.memoryLimit, wal.Config{CacheBytes: -1})
				for range 90 {
					_, err := w.Append(t.Context(), make([]byte, c.sliceBytes))
					require.NoError(t, err)
				}
				logs := p.Node.Logs()
				for i := range c.others {
					other, err := logs.Read(t.Context(), api.ReadRequest{Log: log.ID(), From: api.FromLSN, Value: uint64(70 + 2*i), To: wpd.LSN(72 + 2*i)})
					require.NoError(t, err)
					defer func() { require.NoError(t, other.Close()) }()
					_, err = other.Next(t.Context())
					require.NoError(t, err)
				}
				r, err := logs.Read(t.Context(), api.ReadRequest{Log: log.ID()})
				require.NoError(t, err)
				for range 20 {
					_, err := r.Next(t.Context())
					require.NoError(t, err)
				}
				synctest.Wait()
				require.Equal(t, c.want, logs.Prefetched()/int64(c.sliceBytes))
				require.NoError(t, r.Close())
			})
		})
	}
}
