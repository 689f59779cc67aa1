package e2e

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// memoryWorld is a node without a cache, so that each read fetches its slices.
type memoryWorld struct {
	*testing.T
	node   *node.Node
	client *wpd.Client
}

func inMemoryWorld(t *testing.T, test func(w *memoryWorld)) {
	inMemoryWorldWithPrefetch(t, 0, test)
}

// inMemoryWorldWithPrefetch takes the prefetch budget of the node; 0: the default.
func inMemoryWorldWithPrefetch(t *testing.T, bytes int64, test func(w *memoryWorld)) {
	bubble.Test(t, func(t *testing.T) {
		noCache := testcluster.WithConfig(func(_ int, c *node.Config) {
			c.Log.CacheBytes = -1
			c.Log.PrefetchNodeBytes = bytes
		})
		n := testcluster.New(t, 1, noCache, testcluster.WithEncryption()).Node(0)
		test(&memoryWorld{T: t, node: n.Node(), client: n.Client()})
	})
}

// create makes a log that has each entry in a slice of its own.
func (w *memoryWorld) create(name string, c wpd.LogConfig, entries ...wpd.Entry) *wpd.Log {
	log, err := w.client.Create(w.Context(), name, c)
	require.NoError(w, err)
	writer, err := log.Writer(w.Context())
	require.NoError(w, err)
	for _, e := range entries {
		_, err := writer.AppendAsync(w.Context(), e).Wait(w.Context())
		require.NoError(w, err)
	}
	require.NoError(w, writer.Close())
	return log
}

var keyedEntry = wpd.Keyed([]byte("key"), []byte("value"))

// cleaned returns a log whose entries are all in its base.
func (w *memoryWorld) cleaned(name string) *wpd.Log {
	log := w.create(name, wpd.LogConfig{Compaction: api.Compaction{Enabled: true, DirtyRatio: api.DirtyRatioMin}}, keyedEntry, keyedEntry)
	report, err := w.client.RunGC(w.Context())
	require.NoError(w, err)
	require.EqualValues(w, 1, report.CleanedLogs)
	return log
}

// transactional returns a log with one entry of a transaction, and its marker in the next slice.
func (w *memoryWorld) transactional(name string) *wpd.Log {
	log := w.create(name, wpd.LogConfig{})
	other := w.create(name+"-other", wpd.LogConfig{})
	entries := []wpd.Entry{keyedEntry}
	_, err := w.client.AppendAtomic(w.Context(), wpd.Atomic{Parts: []wpd.Part{{Log: log, Entries: entries}, {Log: other, Entries: entries}}})
	require.NoError(w, err)
	_, err = log.Tail(w.Context(), wpd.AtLeast(2))
	require.NoError(w, err)
	return log
}

var errShut = errors.New("the gate is shut")

// shutAfter returns options whose gate lets n fetches pass.
func shutAfter(n int) *api.ReadMemory {
	return &api.ReadMemory{FetchGate: func(context.Context, int) error {
		if n == 0 {
			return errShut
		}
		n--
		return nil
	}}
}

func (w *memoryWorld) open(r api.ReadRequest) (api.Stream, error) {
	return w.node.Logs().Read(w.Context(), r)
}

// first returns the error of a read's first Next.
func (w *memoryWorld) first(log *wpd.Log, memory *api.ReadMemory) error {
	stream, err := w.open(api.ReadRequest{Log: log.ID(), Memory: memory})
	require.NoError(w, err)
	_, err = stream.Next(w.Context())
	require.NoError(w, stream.Close())
	return err
}

func TestGateReachesEveryFetchOfAStream(t *testing.T) {
	inMemoryWorld(t, func(w *memoryWorld) {
		cleaned := w.cleaned("cleaned") // first, because its GC cycle would merge the slices of other logs
		fork, err := w.transactional("source").Fork(w.Context(), "fork", wpd.ForkOptions{})
		require.NoError(w, err)
		for _, c := range []struct {
			log     *wpd.Log
			fetches int // before the first chunk
		}{
			{w.create("plain", wpd.LogConfig{}, keyedEntry), 1},
			{cleaned, 1},
			{fork, 2}, // the second looks for the marker
		} {
			require.ErrorIs(w, w.first(c.log, shutAfter(c.fetches-1)), errShut, c.log.Name())
			require.NoError(w, w.first(c.log, shutAfter(c.fetches)), c.log.Name())
			require.NoError(w, w.first(c.log, nil), "%s keeps no gate of an earlier read", c.log.Name())
		}
	})
}

// What a search prefetches within the budget needs no gate. Here the budget has no room.
func TestGateReachesTheSearchForTheStart(t *testing.T) {
	inMemoryWorldWithPrefetch(t, 1, func(w *memoryWorld) {
		for _, r := range []api.ReadRequest{
			{Log: w.cleaned("last").ID(), From: api.FromLast, Value: 1},
			{Log: w.cleaned("time").ID(), From: api.FromTime, Time: 1},
			{Log: w.transactional("committed").ID(), From: api.FromLast, Value: 1},
		} {
			r.Memory = shutAfter(0)
			_, err := w.open(r)
			require.ErrorIs(w, err, errShut, "%+v", r)
		}
	})
}

func TestGateMayBeSetAfterTheOpening(t *testing.T) {
	inMemoryWorld(t, func(w *memoryWorld) {
		var memory api.ReadMemory
		stream, err := w.open(api.ReadRequest{Log: w.create("plain", wpd.LogConfig{}, keyedEntry).ID(), Memory: &memory})
		require.NoError(w, err)
		memory = *shutAfter(0)
		_, err = stream.Next(w.Context())
		require.ErrorIs(w, err, errShut)
		require.NoError(w, stream.Close())
	})
}

func TestOnlyBorrowedChunksAreReused(t *testing.T) {
	inMemoryWorld(t, func(w *memoryWorld) {
		entries := make([]wpd.Entry, 30) // a sync.Pool may drop some buffers
		for i := range entries {
			entries[i].Data = make([]byte, 100<<10)
		}
		log := w.create("encrypted", wpd.LogConfig{Encrypt: true}, entries...)
		for _, borrow := range []bool{false, true} {
			stream, err := w.open(api.ReadRequest{Log: log.ID(), Memory: &api.ReadMemory{BorrowChunks: borrow}})
			require.NoError(w, err)
			buffers := map[*byte]bool{}
			for range entries {
				chunk, err := stream.Next(w.Context())
				require.NoError(w, err)
				buffers[&chunk.Batches[0].Bytes()[0]] = true
			}
			_, err = stream.Next(w.Context())
			require.ErrorIs(w, err, io.EOF)
			require.NoError(w, stream.Close())
			require.Equal(w, borrow, len(buffers) < len(entries))
		}
	})
}
