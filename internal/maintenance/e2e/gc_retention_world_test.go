package e2e

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

const (
	manual   = -1 // as an interval: cycles run only when the test asks
	interval = 10 * time.Second
)

// retentionWorld is a single node in fake time. It has no cache, so that each lookup is a request.
type retentionWorld struct {
	*testcluster.Proc
	t     *testing.T
	mem   *blobtest.Mem
	world *testcluster.World
	made  blobtest.RequestCounter
}

func newRetentionWorld(t *testing.T, cycles time.Duration) *retentionWorld {
	w := &retentionWorld{t: t, mem: blobtest.NewMem()}
	w.world = &testcluster.World{Raw: w.mem, Dir: filepath.Join(t.TempDir(), "node"), Config: node.Config{
		Log: wal.Settings{CacheBytes: -1, ScrubBytesPerSec: -1, CutFragments: 8, CutAge: interval},
		GC:  node.GCConfig{Interval: cycles, CompactionDelay: time.Second},
	}}
	w.start()
	t.Cleanup(func() { require.NoError(t, w.Stop()) })
	return w
}

func (w *retentionWorld) start() {
	var err error
	w.Proc, err = w.world.Start(w.t.Context())
	require.NoError(w.t, err)
	w.Faults.Hook(w.made.Hook)
}

func (w *retentionWorld) restart() {
	require.NoError(w.t, w.Stop())
	w.start()
}

func (w *retentionWorld) cycle() {
	w.t.Helper()
	_, err := w.Client().Service().RunGC(w.t.Context(), logservice.EmptyingCycle)
	require.NoError(w.t, err)
}

func (w *retentionWorld) log(name string) *wpd.Log {
	log, err := w.Client().Log(w.t.Context(), name)
	require.NoError(w.t, err)
	return log
}

func (w *retentionWorld) requests() int { return int(w.made.Load()) }

// stored is a batch as the log has it.
type stored struct {
	to    wpd.LSN
	time  time.Time
	bytes uint64
}

// batchAt reads the batch that holds an LSN.
func (w *retentionWorld) batchAt(log *wpd.Log, lsn wpd.LSN) stored {
	stream, err := w.Node.Logs().Read(w.t.Context(), api.ReadRequest{Log: log.ID(), From: api.FromLSN, Value: uint64(lsn)})
	require.NoError(w.t, err)
	defer stream.Close()
	chunk, err := stream.Next(w.t.Context())
	require.NoError(w.t, err)
	b := chunk.Batches[0]
	return stored{b.To(), time.UnixMicro(int64(b.Time())), uint64(b.Len())}
}

func create(t *testing.T, c *wpd.Client, name string, config wpd.LogConfig) *wpd.Log {
	log, err := c.Create(t.Context(), name, config)
	require.NoError(t, err)
	return log
}

// write appends one batch of n entries of size bytes.
func write(t *testing.T, log *wpd.Log, n, size int) wpd.Ack {
	w, err := log.Writer(t.Context())
	require.NoError(t, err)
	entries := make([]wpd.Entry, n)
	for i := range entries {
		entries[i].Data = make([]byte, size)
	}
	ack, err := w.AppendBatch(t.Context(), entries)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	return ack
}

func infoOf(t *testing.T, log *wpd.Log) wpd.LogInfo {
	t.Helper()
	info, err := log.Info(t.Context())
	require.NoError(t, err)
	return info
}

func requireFirst(t *testing.T, log *wpd.Log, want wpd.LSN) {
	t.Helper()
	require.Equal(t, want, infoOf(t, log).First, "first LSN of %s", log.Name())
}
