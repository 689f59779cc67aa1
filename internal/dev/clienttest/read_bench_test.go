package clienttest

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
)

// readNode is a node with an embedded client, and with one that is dialled over the loopback.
type readNode struct {
	embedded, dialled *wpd.Client
}

func openReadNode(tb testing.TB, cutFragments uint64) readNode {
	c := node.Config{
		Bucket: "mem://", Listen: "127.0.0.1:0",
		Encryption: node.EncryptionConfig{KeyStore: "file://" + tb.TempDir(), MasterKey: bytes.Repeat([]byte("k"), 32)},
		GC:         node.GCConfig{Interval: -1, CompactionDelay: time.Nanosecond, CompactionBytesPerSec: -1},
	}
	c.Log.CutFragments = cutFragments
	n, err := node.Open(tb.Context(), c)
	require.NoError(tb, err)
	tb.Cleanup(func() { require.NoError(tb, n.Close()) })
	dialled, err := wpd.Dial(tb.Context(), n.Addr().String())
	require.NoError(tb, err)
	tb.Cleanup(func() { require.NoError(tb, dialled.Close()) })
	return readNode{embedded: n.Client(), dialled: dialled}
}

// logKinds are the ways of storing entries that a read handles differently.
var logKinds = []string{"plain", "zstd", "encrypted", "fork"}

// entryAt returns 1 KiB that tell their LSN, and compress to about a half.
func entryAt(lsn wpd.LSN) wpd.Entry {
	data := binary.LittleEndian.AppendUint64(make([]byte, 0, 1<<10), uint64(lsn))
	random := rand.NewPCG(uint64(lsn), 0)
	for len(data) < 512 {
		data = binary.LittleEndian.AppendUint64(data, random.Uint64())
	}
	return wpd.Entry{Data: data[:1<<10], Headers: []wpd.Header{{Key: "origin", Value: data[:8]}}}
}

// fill makes a log of a kind, and returns its name. With one appender, each entry is that of entryAt.
func (n readNode) fill(tb testing.TB, kind string, entries, perBatch, appenders int) string {
	ctx := tb.Context()
	name := fmt.Sprintf("%s-%d", kind, perBatch)
	log, err := n.embedded.Create(ctx, name, wpd.LogConfig{Encrypt: kind == "encrypted"})
	require.NoError(tb, err)
	codec := wpd.CodecNone
	if kind == "zstd" {
		codec = wpd.CodecZstd
	}
	w, err := log.Writer(ctx, wpd.Compress(codec))
	require.NoError(tb, err)
	var appends errgroup.Group
	appends.SetLimit(appenders)
	for from := 1; from <= entries; from += perBatch {
		appends.Go(func() error {
			batch := make([]wpd.Entry, perBatch)
			for i := range batch {
				batch[i] = entryAt(wpd.LSN(from + i))
			}
			_, err := w.AppendBatch(ctx, batch)
			return err
		})
	}
	require.NoError(tb, appends.Wait())
	require.NoError(tb, w.Close())
	if kind == "fork" {
		log, err = log.Fork(ctx, "of-"+name, wpd.ForkOptions{})
		require.NoError(tb, err)
	}
	return log.Name()
}

// eachClient calls f with the handle that each of the two clients has of a log.
func (n readNode) eachClient(tb testing.TB, name string, f func(client string, log *wpd.Log)) {
	log, err := n.embedded.Log(tb.Context(), name)
	require.NoError(tb, err)
	f("embedded", log)
	log, err = n.dialled.Log(tb.Context(), name)
	require.NoError(tb, err)
	f("dialled", log)
}

// readOne opens a reader, takes one entry and closes it.
func readOne(tb testing.TB, log *wpd.Log, lsn wpd.LSN, opts ...wpd.ReadOption) wpd.Entry {
	r, err := log.Reader(tb.Context(), wpd.From(lsn), opts...)
	if err != nil {
		tb.Fatal(err)
	}
	defer r.Close()
	e, err := r.Next(tb.Context())
	if err != nil || e.LSN != lsn {
		tb.Fatalf("read LSN %d: got LSN %d, %v", lsn, e.LSN, err)
	}
	return e
}

// liveBytes returns the size of the heap without garbage. The second collection empties the pools.
func liveBytes() int64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// pinnedBy returns how much memory is freed when the entries are dropped, which it does.
func pinnedBy(entries []wpd.Entry) int64 {
	before, with := liveBytes(), liveBytes()
	for before-with > 16<<10 { // the node is still freeing what closed reads have held
		before, with = with, liveBytes()
	}
	clear(entries)
	defer runtime.KeepAlive(entries)
	return with - liveBytes()
}

// BenchmarkRandomRead reads single entries of 1 KiB from the cache. The allocations are those of client and
// node together. pinned-B is the memory that one kept entry holds.
func BenchmarkRandomRead(b *testing.B) {
	const entries = 8000
	ends := []struct {
		name   string
		option func(wpd.LSN) wpd.ReadOption
	}{
		{"limit", func(wpd.LSN) wpd.ReadOption { return wpd.Limit(1) }},
		{"to", func(lsn wpd.LSN) wpd.ReadOption { return wpd.To(lsn + 1) }},
		{"none", func(wpd.LSN) wpd.ReadOption { return wpd.Limit(0) }},
	}
	measure := func(b *testing.B, log *wpd.Log, end func(wpd.LSN) wpd.ReadOption) {
		random := rand.New(rand.NewPCG(1, 2))
		read := func() wpd.Entry {
			lsn := 1 + wpd.LSN(random.IntN(entries))
			return readOne(b, log, lsn, end(lsn))
		}
		kept := make([]wpd.Entry, 20)
		for i := range kept {
			kept[i] = read()
		}
		pinned := pinnedBy(kept) / int64(len(kept))
		for range 10 { // fills the pools again
			read()
		}
		b.ReportAllocs()
		for b.Loop() {
			read()
		}
		b.ReportMetric(float64(pinned), "pinned-B")
	}
	for _, place := range []string{"recent", "cut", "pack"} {
		for _, kind := range logKinds {
			for _, perBatch := range []int{1, 1000} {
				b.Run(fmt.Sprintf("%s/%s/batch=%d", place, kind, perBatch), func(b *testing.B) {
					cutFragments := map[string]uint64{"recent": 1 << 20, "cut": 2, "pack": 2}
					n := openReadNode(b, cutFragments[place])
					name := n.fill(b, kind, entries, perBatch, max(64/perBatch, 1))
					if place == "pack" {
						report, err := n.embedded.RunGC(b.Context())
						require.NoError(b, err)
						require.NotZero(b, report.WrittenBytes)
					}
					n.eachClient(b, name, func(client string, log *wpd.Log) {
						replay(b, log)
						for _, end := range ends {
							b.Run(client+"/end="+end.name, func(b *testing.B) { measure(b, log, end.option) })
						}
					})
				})
			}
		}
	}
}

func replay(tb testing.TB, log *wpd.Log) {
	for _, err := range log.Read(tb.Context(), wpd.Earliest) {
		if err != nil {
			tb.Fatal(err)
		}
	}
}

// BenchmarkCachedReplay reads 32,000 entries of 1 KiB from the node's cache.
func BenchmarkCachedReplay(b *testing.B) {
	const entries = 32_000
	for _, kind := range logKinds {
		for _, perBatch := range []int{10, 250, 1000} {
			b.Run(fmt.Sprintf("%s/batch=%d", kind, perBatch), func(b *testing.B) {
				n := openReadNode(b, 0)
				n.eachClient(b, n.fill(b, kind, entries, perBatch, 64), func(client string, log *wpd.Log) {
					b.Run(client, func(b *testing.B) {
						b.SetBytes(entries << 10)
						b.ReportAllocs()
						for b.Loop() {
							replay(b, log)
						}
					})
				})
			})
		}
	}
}
