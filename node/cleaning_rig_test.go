package node_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/testcluster/decoder"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/base"
	"github.com/wpd-io/wpd/wal/logcall"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/offline"
)

// update is an entry of a compacted log. An empty key is none, and an empty value is a tombstone.
type update struct {
	LSN   wpd.LSN
	Time  fragment.Micros
	Key   string
	Value string // without its padding
}

func updateOf(lsn wpd.LSN, t fragment.Micros, e fragment.Entry) update {
	key, _ := e.Key()
	value, _, _ := bytes.Cut(e.Data, []byte{0})
	return update{lsn, t, string(key), string(value)}
}

// survivors is what a cleaning keeps, if no tombstone expires.
func survivors(all []update) []update {
	last := map[string]wpd.LSN{}
	for _, u := range all {
		last[u.Key] = u.LSN
	}
	return slices.DeleteFunc(slices.Clone(all), func(u update) bool { return u.Key != "" && last[u.Key] != u.LSN })
}

// cleaning is a node in fake time, with logs whose appends it remembers.
type cleaning struct {
	*testing.T
	mem  *blobtest.Mem
	w    *testcluster.World
	p    *testcluster.Proc
	node *node.Node // that calls go to
}

var alwaysDue = api.Compaction{Enabled: true, DirtyRatio: api.DirtyRatioMin}

func inCleaning(t *testing.T, interval time.Duration, test func(*cleaning)) {
	bubble.Test(t, func(t *testing.T) {
		c := &cleaning{T: t, mem: blobtest.NewMem()}
		c.w = worldOn(t, c.mem)
		c.w.Config.GC.Interval = interval
		c.start()
		test(c)
	})
}

func (c *cleaning) start() {
	c.p = startUntilEnd(c.T, c.w)
	c.node = c.p.Node
}

func (c *cleaning) restart() {
	c.p.Crash()
	c.start()
}

// recoverFrom replaces the node by one that has only a bucket.
func (c *cleaning) recoverFrom(mem *blobtest.Mem) []adopt.LostRange {
	c.p.Crash()
	c.mem, c.w = mem, quietWorld(c.T, mem)
	report := recovered(c.T, c.w, nil)
	require.Empty(c, report.Conflicts)
	c.start()
	return report.Lost
}

func (c *cleaning) gc() api.GCReport {
	c.Helper()
	r, err := c.node.Client().Service().RunGC(c.Context(), logservice.EmptyingCycle)
	require.NoError(c, err)
	return r
}

func (c *cleaning) bases() int {
	var b bytes.Buffer
	require.NoError(c, c.node.SaveSnapshot(c.Context(), &b))
	return len(slices.Collect(metadataOf(c.T, b.Bytes()).Logs(fsm.BasePrefix)))
}

// objectsWith returns the keys of the objects that contain a text.
func (c *cleaning) objectsWith(text string) []string {
	return slices.DeleteFunc(c.mem.Keys(""), func(key string) bool {
		b, _ := c.mem.Object(key)
		return !bytes.Contains(b, []byte(text))
	})
}

// keyedLog is a log with all that was appended to it.
type keyedLog struct {
	*cleaning
	name    string
	padding int
	all     []update
}

func (c *cleaning) create(name string, config api.LogConfig) *keyedLog {
	_, err := c.node.Client().Create(c.Context(), name, config)
	require.NoError(c, err)
	return &keyedLog{cleaning: c, name: name}
}

func (l *keyedLog) log() *wpd.Log {
	log, err := l.node.Client().Log(l.Context(), l.name)
	require.NoError(l, err)
	return log
}

func (l *keyedLog) info() api.LogInfo {
	info, err := l.log().Info(l.Context())
	require.NoError(l, err)
	return info
}

func (l *keyedLog) fork(name string) *keyedLog {
	_, err := l.log().Fork(l.Context(), name, wpd.ForkOptions{})
	require.NoError(l, err)
	return &keyedLog{l.cleaning, name, l.padding, slices.Clone(l.all)}
}

// put appends one batch of keys and values.
func (l *keyedLog) put(pairs ...string) {
	r := logcall.Request{Log: l.log().ID()}
	for p := range slices.Chunk(pairs, 2) {
		var e fragment.Entry
		if p[0] != "" {
			e.Headers = append(e.Headers, fragment.KeyHeader([]byte(p[0])))
		}
		if p[1] == "" {
			e.Headers = append(e.Headers, fragment.TombstoneHeader())
		} else {
			e.Data = append([]byte(p[1]), make([]byte, l.padding)...)
		}
		r.Entries = append(r.Entries, e)
	}
	ack, err := logcall.Once(l.Context(), node.Router(l.node), r)
	require.NoError(l, err)
	for i, e := range r.Entries {
		l.all = append(l.all, updateOf(ack.From+wpd.LSN(i), ack.Time, e))
	}
	time.Sleep(time.Millisecond)
}

// fill gives each of n keys two values, so that a cleaning keeps every second entry.
func (l *keyedLog) fill(n int) {
	for i := range n {
		l.put(fmt.Sprint("k", i), "replaced", fmt.Sprint("k", i), fmt.Sprintf("<%d>", len(l.all)+2))
	}
}

func (l *keyedLog) open(r api.ReadRequest) api.Stream {
	r.Log = l.log().ID()
	stream, err := node.Router(l.node).Read(l.Context(), r)
	require.NoError(l, err)
	l.Cleanup(func() { require.NoError(l, stream.Close()) })
	return stream
}

// take reads up to so many chunks, and checks that they and the losses leave no LSN out.
func (l *keyedLog) take(stream api.Stream, chunks int) (all []update, lost []decoder.Range) {
	all = []update{}
	for id := l.log().ID(); chunks != 0; chunks-- {
		at := stream.Position()
		chunk, err := stream.Next(l.Context())
		if loss, ok := errors.AsType[*api.DataLossError](err); ok {
			require.Equal(l, []any{id, at}, []any{loss.Log, loss.From})
			lost = append(lost, decoder.Range{From: uint64(loss.From), To: uint64(loss.To)})
			continue
		} else if err == io.EOF {
			break
		}
		require.NoError(l, err)
		require.Equal(l, at, chunk.From)
		before := len(all)
		for _, b := range chunk.Batches {
			require.NoError(l, b.Verify(id))
			require.NoError(l, base.Walk(l.Context(), b, func(lsn wpd.LSN, t fragment.Micros, e fragment.Entry) bool {
				if chunk.From <= lsn && lsn < chunk.To {
					all = append(all, updateOf(lsn, t, e))
				}
				return true
			}))
		}
		require.EqualValues(l, len(all)-before, chunk.Count())
	}
	return all, lost
}

func (l *keyedLog) read(r api.ReadRequest) []update {
	r.Level.Linearizable = true
	all, lost := l.take(l.open(r), -1)
	require.Empty(l, lost)
	return all
}

func (l *keyedLog) readOffline(o offline.ReadOptions) (all []update, lost []decoder.Range) {
	all = []update{}
	b, err := offline.Open(l.Context(), blobstore.New(l.mem, blobstore.Options{}), offline.Options{})
	require.NoError(l, err)
	log, err := b.Find(l.name)
	require.NoError(l, err)
	for e, err := range b.Read(l.Context(), log, o) {
		if loss, ok := errors.AsType[*api.DataLossError](err); ok {
			lost = append(lost, decoder.Range{From: uint64(loss.From), To: uint64(loss.To)})
			continue
		}
		require.NoError(l, err)
		all = append(all, updateOf(e.LSN, fragment.Micros(e.Time.UnixMicro()), e.Entry))
	}
	return all, lost
}

func (l *keyedLog) readSecond() (all []update, lost []decoder.Range) {
	all = []update{}
	logs, err := decoder.Read(l.mem.Keys(""), func(key string) ([]byte, error) {
		b, _, err := l.mem.ReadRange(l.Context(), key, 0, fragment.ObjectBytesMax)
		return b, err
	})
	require.NoError(l, err)
	log := logs[slices.IndexFunc(logs, func(x *decoder.Log) bool { return x.Name == l.name })]
	for _, e := range log.Entries {
		x := fragment.Entry{Data: e.Data}
		for _, h := range e.Headers {
			x.Headers = append(x.Headers, fragment.Header(h))
		}
		all = append(all, updateOf(wpd.LSN(e.LSN), fragment.Micros(e.Time), x))
	}
	return all, log.Lost
}

// has checks the log's entries at the node.
func (l *keyedLog) has(want []update) {
	l.Helper()
	require.Equal(l, want, l.read(api.ReadRequest{}))
}

// stores checks them in the bucket too, with both decoders.
func (l *keyedLog) stores(want []update, wantLost ...decoder.Range) {
	l.Helper()
	check := func(got []update, lost []decoder.Range) {
		l.Helper()
		require.Equal(l, want, got)
		require.ElementsMatch(l, wantLost, lost)
	}
	check(l.take(l.open(api.ReadRequest{}), -1))
	check(l.readOffline(offline.ReadOptions{}))
	if len(wantLost) == 0 { // the second decoder stops at a missing object
		check(l.readSecond())
		whole(l.T, l.w)
	}
}

// hasTable checks that replaying the log gives the right table, however far it is cleaned.
func (l *keyedLog) hasTable() {
	l.Helper()
	require.Equal(l, survivors(l.all), survivors(l.read(api.ReadRequest{})))
}
