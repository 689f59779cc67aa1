package e2e

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/filebucket"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

var benchProducers = flag.Int("producers", 1000, "Kafka producers of BenchmarkManyProducers")

// byteMeter is a store that counts bytes.
type byteMeter struct {
	blobstore.Raw
	fetched atomic.Int64
	written atomic.Int64 // under index/
	cuts    chan int64   // gets written at each index or root, if it has room
}

func (m *byteMeter) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	data, size, err := m.Raw.ReadRange(ctx, key, offset, length)
	m.fetched.Add(int64(len(data)))
	return data, size, err
}

func (m *byteMeter) Create(ctx context.Context, key string, parts [][]byte) error {
	if strings.HasPrefix(key, "index/") {
		m.written.Add(int64(len(slices.Concat(parts...))))
	}
	if _, _, _, _, err := fragment.ParseIndexKey(key); err == nil {
		select {
		case m.cuts <- m.written.Load():
		default:
		}
	}
	return m.Raw.Create(ctx, key, parts)
}

// large is a cluster on a directory, in real time, whose node 0 writes thousands of partitions.
type large struct {
	*testing.B
	*testcluster.Cluster
	store      *byteMeter
	partitions []fragment.LogID
}

func newLarge(b *testing.B, nodes, partitions int) *large {
	raw, err := filebucket.Open(b.TempDir())
	require.NoError(b, err)
	x := &large{B: b, store: &byteMeter{Raw: raw, cuts: make(chan int64, 1)}}
	x.Cluster = testcluster.New(b, nodes, testcluster.WithStore(x.store), testcluster.WithConfig(func(_ int, c *node.Config) {
		c.Cluster.MovesPerSecond = -1
		c.Log.ScrubBytesPerSec = -1
		c.GC.Interval = -1
	}))
	for i := range partitions / 1000 {
		t, err := x.Node(0).Node().Logs().Topics().Create(b.Context(), fmt.Sprint("t", i), 1000, topics.Config{}, false)
		require.NoError(b, err)
		for _, p := range t.Partitions {
			x.partitions = append(x.partitions, p.Log)
		}
	}
	x.each(func(log fragment.LogID) error { return x.Node(0).Node().Logs().Take(b.Context(), log) })
	return x
}

// each calls f for every partition, as many at once as a few clients would.
func (x *large) each(f func(fragment.LogID) error) {
	var calls errgroup.Group
	calls.SetLimit(256)
	for _, log := range x.partitions {
		calls.Go(func() error { return f(log) })
	}
	require.NoError(x, calls.Wait())
}

func (x *large) send(node int, log fragment.LogID, p topics.Producer, done func(api.Ack, error)) {
	batch := topics.Batch{Log: log, Producer: p, Records: kafkatest.Stored("a record")}
	err := x.Node(node).Node().Logs().Topics().Append(x.Context(), batch, func() bool { return false }, done)
	if err != nil {
		done(api.Ack{}, err)
	}
}

// sendToAll has producers send a batch to every partition, and waits for the answers.
func (x *large) sendToAll(producers ...topics.Producer) {
	var answers sync.WaitGroup
	var failed atomic.Pointer[error]
	for _, log := range x.partitions {
		for _, p := range producers {
			answers.Add(1)
			x.send(0, log, p, func(_ api.Ack, err error) {
				if err != nil {
					failed.Store(&err)
				}
				answers.Done()
			})
		}
	}
	answers.Wait()
	if err := failed.Load(); err != nil {
		x.Fatal(*err)
	}
}

// storedAt sends a batch until the node has a final answer, and returns its LSN.
func (x *large) storedAt(node int, log fragment.LogID, p topics.Producer) (fragment.LSN, error) {
	for {
		var lsn fragment.LSN
		answer := make(chan error, 1)
		x.send(node, log, p, func(ack api.Ack, err error) {
			lsn = ack.From
			answer <- err
		})
		err := <-answer
		if !errors.Is(err, api.ErrMoved) && !errors.Is(err, api.ErrUnavailable) && !errors.Is(err, api.ErrUncertain) {
			return lsn, err
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// cut has the writers cut what they have stored. A snapshot asks for that, but waits only briefly.
func (x *large) cut() {
	for written := int64(-1); written != x.store.written.Load(); {
		written = x.store.written.Load()
		require.NoError(x, x.Node(0).Node().SaveSnapshot(x.Context(), io.Discard))
	}
}

func heapMB() float64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc) / 1e6
}

// BenchmarkManyProducers has each Kafka producer write to 4,000 partitions of one node, and kills that
// node. The takeover ends when one other node has answered a retry in every partition. Run it with -benchtime 1x.
func BenchmarkManyProducers(b *testing.B) {
	x := newLarge(b, 3, 4000)
	for first := 0; first < *benchProducers; first += 20 {
		var producers []topics.Producer
		for id := first; id < min(first+20, *benchProducers); id++ {
			producers = append(producers, topics.Producer{ID: int64(id)})
		}
		x.sendToAll(producers...)
	}
	x.cut()
	b.ReportMetric(heapMB(), "heap-MB")

	_, err := x.storedAt(0, x.partitions[2000], topics.Producer{ID: 0, Sequence: 1})
	require.NoError(b, err)
	<-x.store.cuts // of the first cut
	before := x.store.written.Load()
	x.cut()
	b.ReportMetric(float64(<-x.store.cuts-before)/1e3, "cut-kB")

	x.sendToAll(topics.Producer{ID: 1, Sequence: 1}) // so the seal must write every state again
	killed := time.Now()
	x.Kill(0)
	retry := func(log fragment.LogID, id int) error {
		lsn, err := x.storedAt(1, log, topics.Producer{ID: int64(id)})
		if err == nil && lsn != fragment.LSN(id+1) {
			err = fmt.Errorf("the retry of producer %d in log %d is at LSN %d", id, log, lsn)
		}
		return err
	}
	x.each(func(log fragment.LogID) error { return retry(log, int(log)%*benchProducers) })
	b.ReportMetric(time.Since(killed).Seconds(), "takeover-s")
	for id := range *benchProducers {
		require.NoError(b, retry(x.partitions[id*3%len(x.partitions)], id))
	}
}

// BenchmarkSmallLog reads a log of 12 entries, one in each cut, beside 8,000 partitions that have five
// slices in each. Then it trims that log by time. Both run on a node that has just started. Run it with -benchtime 1x.
func BenchmarkSmallLog(b *testing.B) {
	const cuts = 12
	x := newLarge(b, 1, 8000)
	log, err := x.Node(0).Client().Create(b.Context(), "small", wpd.LogConfig{})
	require.NoError(b, err)
	writer, err := log.Writer(b.Context())
	require.NoError(b, err)
	var middle time.Time
	for cut := range cuts {
		for i := range 5 {
			x.sendToAll(topics.Producer{ID: int64(i), Sequence: int32(cut)})
		}
		if cut == cuts/3 {
			middle = time.Now()
		}
		_, err := writer.AppendAsync(b.Context(), wpd.Entry{Data: make([]byte, 80)}).Wait(b.Context())
		require.NoError(b, err)
		x.cut()
	}
	require.NoError(b, writer.Close())
	cold := func(metric string, use func(*wpd.Log)) {
		x.Stop(0)
		x.Start(0)
		x.AwaitReady()
		before := x.store.fetched.Load()
		log, err := x.Node(0).Client().Log(b.Context(), "small")
		require.NoError(b, err)
		use(log)
		b.ReportMetric(float64(x.store.fetched.Load()-before)/1e3, metric)
	}
	cold("read-kB", func(log *wpd.Log) {
		entries := 0
		for _, err := range log.Read(b.Context(), wpd.Earliest) {
			require.NoError(b, err)
			entries++
		}
		require.Equal(b, cuts, entries)
	})
	cold("trim-kB", func(log *wpd.Log) {
		first, err := log.TrimBefore(b.Context(), middle)
		require.NoError(b, err)
		require.EqualValues(b, cuts/3+1, first)
	})
}
