package node_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// bulkShape is how the log "a" of a bulkSite is written.
type bulkShape struct {
	name           string
	entries, bytes int // of the log, and of each entry
	config         wpd.LogConfig
	codec          wpd.Codec
	packed, forked bool
}

// bulkSite is a node whose store counts the reads of entries and indexes.
type bulkSite struct {
	bulkShape
	mem    *blobtest.Mem
	config node.Config
	node   *node.Node

	requests, fetched atomic.Int64
}

type countedReads struct {
	blobstore.Raw
	site *bulkSite
}

func (c countedReads) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	data, size, err := c.Raw.ReadRange(ctx, key, offset, length)
	if err == nil && !strings.Contains(key, "checkpoint") {
		c.site.requests.Add(1)
		c.site.fetched.Add(int64(len(data)))
	}
	return data, size, err
}

// data begins with the LSN, and compresses to about a half.
func (shape bulkShape) data(lsn wpd.LSN) []byte {
	data := binary.LittleEndian.AppendUint64(make([]byte, 0, shape.bytes), uint64(lsn))
	for random := rand.NewPCG(uint64(lsn), 0); len(data)+8 <= shape.bytes/2; {
		data = binary.LittleEndian.AppendUint64(data, random.Uint64())
	}
	return data[:shape.bytes]
}

// newBulkSite writes on fake time, so that the fragments are as large on a busy machine.
func newBulkSite(t *testing.T, shape bulkShape) *bulkSite {
	s := &bulkSite{bulkShape: shape, mem: blobtest.NewMem()}
	s.config = node.Config{
		DataDir: filepath.Join(t.TempDir(), "node"), NoSync: true,
		Encryption: node.EncryptionConfig{KeyStore: "file://" + t.TempDir(), MasterKey: bytes.Repeat([]byte("k"), 32)},
	}
	s.config.Log.FlushInterval = time.Millisecond // otherwise a burst is spread over small fragments
	bubble.Test(t, func(t *testing.T) {
		s.start(t, blobtest.LikeS3(s.mem, 1))
		s.fill(t)
		s.stop(t)
		if shape.packed || shape.keyed() {
			s.start(t, s.mem)
			report, err := s.node.Client().Service().RunGC(t.Context(), logservice.EmptyingCycle)
			require.NoError(t, err)
			require.True(t, report.CleanedLogs > 0 || len(s.mem.Keys("packs/")) > 0)
			s.stop(t)
		}
	})
	t.Cleanup(func() { s.stop(t) })
	return s
}

func (shape bulkShape) keyed() bool { return shape.config.Compaction.Enabled }

func (s *bulkSite) fill(t *testing.T) {
	client := s.node.Client()
	names := []string{"a"}
	if s.forked {
		names = []string{"source"}
	}
	if s.packed {
		names = append(names, "deleted") // half of each fragment becomes garbage
	}
	var logs []*wpd.Log
	var writers []*wpd.Writer
	for _, name := range names {
		log, err := client.Create(t.Context(), name, s.bulkShape.config)
		require.NoError(t, err)
		w, err := log.Writer(t.Context(), wpd.Compress(s.codec))
		require.NoError(t, err)
		logs = append(logs, log)
		writers = append(writers, w)
	}
	for i := range s.entries {
		e := wpd.Entry{Data: s.data(wpd.LSN(i + 1))}
		if s.keyed() {
			e = wpd.Keyed(fmt.Append(nil, i), e.Data)
		}
		for _, w := range writers {
			w.AppendAsync(t.Context(), e)
		}
	}
	for _, w := range writers {
		require.NoError(t, w.Close())
	}
	if s.packed {
		require.NoError(t, client.Delete(t.Context(), names[1]))
	}
	if s.forked {
		_, err := logs[0].Fork(t.Context(), "a", wpd.ForkOptions{})
		require.NoError(t, err)
	}
}

func (s *bulkSite) start(t *testing.T, raw blobstore.Raw) {
	s.config.Jobs = jobs.Held()
	s.config.Store = blobstore.New(countedReads{raw, s}, blobstore.Options{})
	n, err := node.Open(t.Context(), s.config)
	require.NoError(t, err)
	s.node = n
}

func (s *bulkSite) stop(t *testing.T) {
	if s.node != nil {
		require.NoError(t, s.node.Close())
		s.node = nil
	}
}

// cold restarts the node, and begins to count.
func (s *bulkSite) cold(t *testing.T) *wpd.Log {
	s.stop(t)
	s.start(t, s.mem)
	log, err := s.node.Client().Log(t.Context(), "a")
	require.NoError(t, err)
	s.requests.Store(0)
	s.fetched.Store(0)
	return log
}

// read returns the number of entries that a read gives, and checks that they are those from an LSN on, or down.
func (s *bulkSite) read(t *testing.T, log *wpd.Log, first wpd.LSN, from wpd.Position, opts ...wpd.ReadOption) (n int) {
	for e, err := range log.Read(t.Context(), from, opts...) {
		require.NoError(t, err)
		require.EqualValues(t, n, max(e.LSN, first)-min(e.LSN, first))
		require.True(t, bytes.Equal(s.data(e.LSN), e.Data), "LSN %d", e.LSN)
		n++
	}
	return n
}

// batchBytes returns the size of the batch that holds an LSN.
func (s *bulkSite) batchBytes(t *testing.T, log *wpd.Log, lsn wpd.LSN) int64 {
	stream, err := s.node.Logs().Read(t.Context(), api.ReadRequest{Log: log.ID(), From: api.FromLSN, Value: uint64(lsn), Limit: 1})
	require.NoError(t, err)
	defer func() { require.NoError(t, stream.Close()) }()
	chunk, err := stream.Next(t.Context())
	require.NoError(t, err)
	return int64(chunk.Batches[0].Len())
}

// largestSlice returns the largest slice in the bucket, the key of its object, and the number of slices.
func (s *bulkSite) largestSlice(t *testing.T) (largest fragment.Slice, key string, all int) {
	prefix := "chains/"
	if s.packed {
		prefix = "packs/"
	}
	for _, k := range s.mem.Keys(prefix) {
		data, _ := s.mem.Object(k)
		f, err := fragment.Decode(data)
		require.NoError(t, err, k)
		for _, slice := range f.Directory.Slices {
			all++
			if slice.Length > largest.Length {
				largest, key = slice, k
			}
		}
	}
	return largest, key, all
}

func TestColdEntryFetchesLittleBesideItsBatch(t *testing.T) {
	for _, shape := range []bulkShape{
		{name: "tiny", entries: 60_000, bytes: 20},
		{name: "small", entries: 6000, bytes: 1 << 10},
		{name: "large", entries: 16, bytes: 512 << 10},
		{name: "packed", entries: 4000, bytes: 1 << 10, packed: true},
		{name: "forked, compressed and encrypted", entries: 6000, bytes: 1 << 10, forked: true, codec: wpd.CodecS2, config: wpd.LogConfig{Encrypt: true}},
	} {
		t.Run(shape.name, func(t *testing.T) {
			t.Parallel()
			s := newBulkSite(t, shape)
			s.config.Listen = "127.0.0.1:0"
			s.config.HTTPListen = "127.0.0.1:0"
			s.config.HTTPAPI.Enabled = true
			row, _, _ := s.largestSlice(t)
			require.Greater(t, row.Length, uint32(1e6))
			lsn := row.First + wpd.LSN(row.Count/2)
			last := wpd.LSN(shape.entries)

			check := func(way string, lsn wpd.LSN, read func(*wpd.Log)) {
				log := s.cold(t)
				read(log)
				fetched := s.fetched.Load()
				requests := s.requests.Load()
				beyond := fetched - s.batchBytes(t, log, lsn)
				t.Logf("%s: %d bytes beyond the batch, of a slice of %d, in %d requests", way, beyond, row.Length, requests)
				assert.Less(t, beyond, int64(16_000), way)
				assert.Equal(t, fetched, s.fetched.Load(), "%s: the second read finds the batch in the cache", way)
			}
			check("Get", lsn, func(log *wpd.Log) {
				e, err := log.Get(t.Context(), lsn)
				require.NoError(t, err)
				require.Equal(t, s.data(lsn), e.Data)
			})
			check("Last", last, func(log *wpd.Log) { require.Equal(t, 1, s.read(t, log, last, wpd.Last(1))) })
			check("Backward", lsn, func(log *wpd.Log) {
				require.Equal(t, 1, s.read(t, log, lsn, wpd.From(lsn+1), wpd.Backward(), wpd.Limit(1)))
			})
			check("gRPC", lsn, func(*wpd.Log) {
				client, err := wpd.Dial(t.Context(), s.node.Addr().String())
				require.NoError(t, err)
				defer func() { require.NoError(t, client.Close()) }()
				log, err := client.Log(t.Context(), "a")
				require.NoError(t, err)
				require.Equal(t, 1, s.read(t, log, lsn, wpd.From(lsn), wpd.Limit(1)))
			})
			check("HTTP", lsn, func(*wpd.Log) {
				client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
				answer, err := client.Get(fmt.Sprintf("http://%s/v1/entries/a?from=%d&limit=1", s.node.HTTPAddr(), lsn))
				require.NoError(t, err)
				defer answer.Body.Close()
				body, err := io.ReadAll(answer.Body)
				require.NoError(t, err)
				require.Contains(t, string(body), fmt.Sprintf(`"lsn":%d,`, lsn))
			})
		})
	}
}

// The base of a cleaned log keeps its blocks and its directory in batches of about 1 MiB.
func TestColdEntryOfCleanedLogFetchesTwoBatches(t *testing.T) {
	t.Parallel()
	s := newBulkSite(t, bulkShape{entries: 12_000, bytes: 1 << 10, config: wpd.LogConfig{Compaction: alwaysDue}})
	log := s.cold(t)
	require.Equal(t, 1, s.read(t, log, 4000, wpd.From(4000), wpd.Limit(1)))
	t.Logf("%d bytes", s.fetched.Load())
	require.Less(t, s.fetched.Load(), int64(3*fragment.BatchBytesTarget))
}

func TestPagesThroughAColdLogFetchWholeSlices(t *testing.T) {
	t.Parallel()
	const entries, page = 20_000, 250
	s := newBulkSite(t, bulkShape{entries: entries, bytes: 1 << 10})
	_, _, rows := s.largestSlice(t)
	require.Equal(t, entries, s.read(t, s.cold(t), 1, wpd.Earliest))
	replay := s.requests.Load()
	require.LessOrEqual(t, replay, int64(rows)+4, "one for each slice, and the indexes")

	require.Equal(t, entries, s.read(t, s.cold(t), entries, wpd.Tail, wpd.Backward()))
	require.Equal(t, replay, s.requests.Load())

	const firstPage = 3 // the head, the directory and the batch
	log := s.cold(t)
	for lsn := wpd.LSN(1); lsn < entries; lsn += page {
		require.Equal(t, page, s.read(t, log, lsn, wpd.From(lsn), wpd.Limit(page)))
	}
	require.LessOrEqual(t, s.requests.Load(), replay+firstPage)

	log = s.cold(t)
	for lsn := wpd.LSN(entries); lsn > 0; lsn -= page {
		require.Equal(t, page, s.read(t, log, lsn, wpd.From(lsn+1), wpd.Backward(), wpd.Limit(page)))
	}
	require.LessOrEqual(t, s.requests.Load(), replay+firstPage)
}

// A front end's read holds its batch until the client has it, so such reads count against the memory of the node's readers.
func TestHeldPagesAreBounded(t *testing.T) {
	t.Parallel()
	const held = 100
	s := newBulkSite(t, bulkShape{entries: 6000, bytes: 1 << 10})
	row, _, _ := s.largestSlice(t)
	s.config.Log.CacheBytes = -1
	s.config.Log.PrefetchNodeBytes = 1 << 20
	request := api.ReadRequest{
		Log: s.cold(t).ID(), From: api.FromLSN, Value: uint64(row.First) + uint64(row.Count/2), Limit: 1, Memory: &api.ReadMemory{BorrowChunks: true},
	}
	// fetchesPart leaves its read open.
	var streams []api.Stream
	fetchesPart := func() bool {
		before := s.fetched.Load()
		stream, err := s.node.Logs().Read(t.Context(), request)
		require.NoError(t, err)
		streams = append(streams, stream)
		_, err = stream.Next(t.Context())
		require.NoError(t, err)
		return s.fetched.Load()-before < int64(row.Length)
	}
	for fetchesPart() {
		require.Less(t, len(streams), held)
	}
	require.Greater(t, len(streams), held/10)
	for _, stream := range streams {
		require.NoError(t, stream.Close())
	}
	require.True(t, fetchesPart(), "the memory is free again")
	require.NoError(t, streams[len(streams)-1].Close())
}

func TestColdEntryOfADamagedObject(t *testing.T) {
	t.Parallel()
	s := newBulkSite(t, bulkShape{entries: 6000, bytes: 1 << 10})
	row, key, _ := s.largestSlice(t)
	lsn := row.First + wpd.LSN(row.Count/2)
	intact, _ := s.mem.Object(key)
	getWithFlipped := func(at int) error {
		damaged := bytes.Clone(intact)
		damaged[at] ^= 1
		s.mem.Put(key, damaged)
		e, err := s.cold(t).Get(t.Context(), lsn)
		if err == nil {
			require.Equal(t, s.data(lsn), e.Data)
		}
		return err
	}
	require.NoError(t, getWithFlipped(20), "the head")
	require.NoError(t, getWithFlipped(len(intact)-100), "the directory")
	require.NoError(t, getWithFlipped(int(row.Offset)+200), "another batch")
	var loss *wpd.DataLossError
	require.ErrorAs(t, getWithFlipped(bytes.Index(intact, s.data(lsn))), &loss)
	require.Equal(t, key, loss.Object)
	require.LessOrEqual(t, int(loss.To-loss.From), fragment.BatchEntriesMax)
}

func TestColdEntryIsKeptInTheDiskCache(t *testing.T) {
	t.Parallel()
	s := newBulkSite(t, bulkShape{entries: 6000, bytes: 1 << 10})
	s.config.CacheDir = t.TempDir()
	s.config.FreeSpace = func(string) (uint64, error) { return 1 << 40, nil }
	require.Equal(t, 1, s.read(t, s.cold(t), 3000, wpd.From(3000), wpd.Limit(1)))
	require.Less(t, s.fetched.Load(), int64(fragment.BatchBytesTarget+16_000))
	require.Equal(t, 1, s.read(t, s.cold(t), 3000, wpd.From(3000), wpd.Limit(1)))
	require.Zero(t, s.requests.Load())
}
