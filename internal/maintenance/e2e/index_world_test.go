package e2e

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/offline"
)

// tiny splits every index, into many blocks and parts.
var tiny = indexstore.Sizes{Block: 150, RowPart: 1000, StatePart: 700}

// indexWorld is a cluster in which no log moves unless the test asks. Entry n of each log has the text n.
type indexWorld struct {
	*testing.T
	*testcluster.Cluster
	mem     *blobtest.Mem
	fetched *atomic.Int64      // bytes that the nodes have read from the bucket
	counts  map[string]int     // acknowledged entries, by log
	stored  map[producer]int   // acknowledged entries, by named producer
	configs func(*node.Config) // may be nil
}

type producer struct{ log, name string }

// counting is a store that counts the bytes of its reads.
type counting struct {
	*blobtest.Mem
	fetched *atomic.Int64
}

func (c counting) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	data, size, err := c.Mem.ReadRange(ctx, key, offset, length)
	c.fetched.Add(int64(len(data)))
	return data, size, err
}

func inIndexWorld(t *testing.T, nodes int, sizes indexstore.Sizes, config func(*node.Config), script func(w *indexWorld)) {
	old := indexstore.Limits
	indexstore.Limits = sizes
	defer func() { indexstore.Limits = old }()
	bubble.Test(t, func(t *testing.T) { script(newIndexWorld(t, nodes, blobtest.NewMem(), config)) })
}

func newIndexWorld(t *testing.T, nodes int, mem *blobtest.Mem, config func(*node.Config)) *indexWorld {
	w := &indexWorld{T: t, mem: mem, fetched: new(atomic.Int64), counts: make(map[string]int), stored: make(map[producer]int), configs: config}
	w.Cluster = testcluster.New(t, nodes, testcluster.WithStore(counting{mem, w.fetched}), testcluster.WithConfig(func(_ int, c *node.Config) {
		c.Cluster.MovesPerSecond = -1
		c.Log.ScrubBytesPerSec = -1
		if w.configs != nil {
			w.configs(c)
		}
	}))
	return w
}

func (w *indexWorld) bucket() *blobstore.Bucket { return blobstore.New(w.mem, blobstore.Options{}) }

func (w *indexWorld) client() *wpd.Client { return w.Node(w.Up()[0]).Client() }

func (w *indexWorld) log(name string) *wpd.Log {
	w.Helper()
	if _, exists := w.counts[name]; !exists {
		w.counts[name] = 0
		log, err := w.client().Create(w.Context(), name, wpd.LogConfig{})
		require.NoError(w, err)
		return log
	}
	log, err := w.client().Log(w.Context(), name)
	require.NoError(w, err)
	return log
}

// append stores an entry through a named producer, which must know all that it has stored before.
func (w *indexWorld) append(log, name string) {
	w.Helper()
	var writer *wpd.Writer
	var err error
	w.Await("a writer", func() bool {
		writer, err = w.log(log).Writer(w.Context(), wpd.ProducerID(name))
		return !errors.Is(err, wpd.ErrUnavailable)
	})
	require.NoError(w, err)
	p := producer{log, name}
	require.EqualValues(w, w.stored[p], writer.Stored(), "%+v", p)
	w.counts[log]++
	w.stored[p]++
	lsn, err := writer.AppendAsync(w.Context(), wpd.Entry{Data: fmt.Append(nil, w.counts[log])}).Wait(w.Context())
	require.NoError(w, err)
	require.EqualValues(w, w.counts[log], lsn)
	require.NoError(w, writer.Close())
}

// round has two producers append to each of some logs.
func (w *indexWorld) round(logs int) {
	w.Helper()
	for i := range logs {
		w.append(fmt.Sprint("log", i), "a")
		w.append(fmt.Sprint("log", i), "b")
	}
}

func (w *indexWorld) gc() {
	w.Helper()
	_, err := w.client().Service().RunGC(w.Context(), logservice.EmptyingCycle)
	require.NoError(w, err)
}

func (w *indexWorld) restart() {
	w.Kill(w.All()...)
	w.Start(w.All()...)
	w.AwaitReady()
}

// requireWhole reads every entry and every producer.
func (w *indexWorld) requireWhole() {
	w.Helper()
	for name, count := range w.counts {
		n := 0
		for e, err := range w.log(name).Read(w.Context(), wpd.Earliest, wpd.Linearizable()) {
			require.NoError(w, err)
			n++
			require.Equal(w, fmt.Sprint(n), string(e.Data))
		}
		require.Equal(w, count, n, name)
	}
	for p, count := range w.stored {
		info, err := w.log(p.log).Producer(w.Context(), p.name)
		require.NoError(w, err)
		require.EqualValues(w, count, info.Last, "%+v", p)
	}
}

func (w *indexWorld) problems(store *blobstore.Bucket) []offline.Problem {
	w.Helper()
	report, err := offline.Verify(w.Context(), store, offline.VerifyOptions{})
	require.NoError(w, err)
	for _, note := range report.Notes {
		require.NotEqual(w, offline.NoteForeign, note.Kind, "%+v", note)
	}
	return report.Problems
}

// parts returns the keys of all copies of index parts.
func parts(mem *blobtest.Mem) (keys []string) {
	for _, key := range mem.Keys("index/") {
		if _, _, ok := checked.ParsePartKey(key); ok {
			keys = append(keys, key)
		}
	}
	return keys
}

// roots returns the first copy of each root in the bucket, by key.
func (w *indexWorld) roots() map[string]*indexstore.Root {
	all := make(map[string]*indexstore.Root)
	for _, key := range w.mem.Keys("") {
		data, _ := w.mem.Object(key)
		if head, err := fragment.DecodeHead(data); err == nil && head.Kind == fragment.KindRoot && !strings.HasSuffix(key, "-b") {
			x, err := indexstore.Decode(key, data)
			require.NoError(w, err)
			all[key] = x.Root
		}
	}
	return all
}

// recover loses every data directory, and goes on with node 0 from the bucket alone.
func (w *indexWorld) recover() {
	w.Helper()
	w.Kill(w.Up()...)
	for _, i := range w.All() {
		w.Wipe(i)
	}
	r, err := node.OpenRecovery(w.Context(), node.RecoverConfig{Store: w.bucket(), DataDir: w.Node(0).Dir, Name: w.Node(0).Name})
	require.NoError(w, err)
	report, err := r.Run(w.Context())
	require.NoError(w, err)
	require.NoError(w, r.Close())
	require.Empty(w, report.Lost)
	w.Start(0)
}
