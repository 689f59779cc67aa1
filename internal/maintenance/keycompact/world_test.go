package keycompact

import (
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/base"
)

// The tests write entries as words: "k=v" is a value, "!k" a tombstone, and any other word has no key.
// What is read back has the LSN in front, as in "3:k=v".

const (
	interval = time.Minute

	// The chains of this node and of another one.
	myChain    fragment.Epoch = 1
	otherChain fragment.Epoch = 2
)

var (
	background = Pass{}
	eager      = Pass{Eager: true}

	// anyDirt lets every uncleaned entry make a cleaning due.
	anyDirt = fragment.Compaction{DirtyRatio: api.DirtyRatioMin, TombstoneAge: micros(time.Hour)}
)

// world is a cleaner on fake time, with a compacted log that this node writes.
type world struct {
	*testing.T
	node     *fakeNode
	disk     *fakeDisk
	settings map[string]string // of the topic
	cleaner  *Cleaner
	id       fragment.LogID
}

func inWorld(t *testing.T, c fragment.Compaction, script func(w *world)) {
	bubble.Test(t, func(t *testing.T) {
		w := &world{T: t, disk: &fakeDisk{headroom: 1 << 40}}
		w.node = &fakeNode{state: fsm.New(), batches: map[fragment.LogID][]fragment.Batch{}}
		w.heal()
		w.do(fsm.NewInitCluster(fragment.ClusterID{1}, fsm.FeatureLevel))
		for _, name := range []string{"me", "other"} {
			w.do(fsm.NewRegisterBoot(fsm.Node{Identity: name, Name: name, Boot: 1, Feature: fsm.FeatureLevel}))
			w.do(fsm.NewGrantChain(name, 1, fsm.Grant{Window: 1}))
		}
		c.Enabled = true
		w.id = w.create("table", c, myChain)
		w.startCleaner(8<<20, "")
		script(w)
	})
}

func (w *world) startCleaner(memoryBytes int64, scratch string) {
	w.cleaner = New(Config{
		Meta: w.node, Logs: w.node, Grown: w.node.watchGrowth(), Router: w.node, Disk: w.disk, Interval: interval, MemoryBytes: memoryBytes,
		TopicSettings: func(fragment.LogID) (map[string]string, error) { return w.settings, nil },
		Scratch:       func() (string, int64) { return scratch, 1 << 20 },
		Logger:        slog.New(slog.DiscardHandler),
	})
}

func (w *world) do(c *fsmpb.Command) *fsm.Log {
	w.Helper()
	r, err := w.node.apply(c)
	require.NoError(w, err)
	return r.Log
}

func (w *world) create(name string, c fragment.Compaction, chain fragment.Epoch) fragment.LogID {
	id := w.do(fsm.NewCreateLog(name, fsm.LogConfig{EntryBytesMax: fsm.EntryBytesMaxDefault, Compaction: c}, now())).ID
	w.do(fsm.NewAttach(id, chain, 1, 0, false))
	return id
}

func (w *world) log() *fsm.Log {
	l, _ := w.node.find(w.id)
	return l
}

func (w *world) configure(change func(*fragment.Compaction)) {
	l := w.log()
	config := l.Config
	change(&config.Compaction)
	w.do(fsm.NewConfigureLog(l.ID, l.ConfigVersion, config))
}

func (w *world) trim(before fragment.LSN) { w.do(fsm.NewTrim(w.id, before, w.node.tailOf(w.id))) }

// heal lets all steps succeed.
func (w *world) heal() { w.node.before = func(step, fragment.LogID) error { return nil } }

// once calls f before the next step of a kind.
func (w *world) once(at step, f func(fragment.LogID) error) {
	w.node.before = func(s step, id fragment.LogID) error {
		if s != at {
			return nil
		}
		w.heal()
		return f(id)
	}
}

// append appends words as one batch.
func (w *world) append(words string) {
	var b fragment.BatchBuilder
	for word := range strings.FieldsSeq(words) {
		e := fragment.Entry{Data: []byte(word)}
		if key, value, ok := strings.Cut(word, "="); ok {
			e = fragment.Entry{Headers: []fragment.Header{fragment.KeyHeader([]byte(key))}, Data: []byte(value)}
		}
		if key, ok := strings.CutPrefix(word, "!"); ok {
			e = fragment.Entry{Headers: []fragment.Header{fragment.KeyHeader([]byte(key)), fragment.TombstoneHeader()}}
		}
		require.NoError(w, b.Add(e.Headers, e.Data))
	}
	w.node.store(w.id, b.Finish(fragment.BatchMeta{}))
}

// appendValues appends a value of so many bytes for each key, each in a batch of its own.
func (w *world) appendValues(keys string, bytes int) {
	for key := range strings.FieldsSeq(keys) {
		w.append(key + "=" + strings.Repeat("x", bytes))
	}
}

// appendAborted takes up an LSN as an aborted entry or a marker does: a read finds no entry there.
func (w *world) appendAborted() {
	var used bool
	w.node.View(func(m *fsm.State) { used = m.UsesTransactions() })
	if !used {
		w.do(fsm.NewCreateInternalLog(fsm.TransactionLogsPrefix+"0", fsm.LogConfig{EntryBytesMax: 1}, now()))
	}
	var b fragment.SparseBuilder
	b.Reset(1)
	w.node.store(w.id, b.Finish(w.id, 2, fragment.BatchMeta{}))
}

// run does a pass that must succeed.
func (w *world) run(p Pass) Stats {
	w.Helper()
	stats, err := w.cleaner.Run(w.Context(), p)
	require.NoError(w, err)
	return stats
}

// fail does a pass that must fail, and leave the log as it was and no new base.
func (w *world) fail(p Pass) error {
	w.Helper()
	before, bases := w.log(), w.bases()
	stats, err := w.cleaner.Run(w.Context(), p)
	require.Error(w, err)
	require.Same(w, before, w.log())
	require.Equal(w, bases, w.bases())
	require.Zero(w, stats.Logs+stats.Removed)
	return err
}

// bases returns the bases that exist, also the unused ones.
func (w *world) bases() (all []*fsm.Log) {
	w.node.View(func(m *fsm.State) { all = slices.Collect(m.Logs(fsm.BasePrefix)) })
	return all
}

type readEntry struct {
	lsn  fragment.LSN
	time fragment.Micros
	word string
}

// entries returns what a reader of the whole log gets.
func (w *world) entries() (all []readEntry) {
	w.Helper()
	stream, err := w.node.Read(w.Context(), api.ReadRequest{Log: w.id, From: api.FromLSN, Value: uint64(w.log().Start())})
	require.NoError(w, err)
	for {
		chunk, err := stream.Next(w.Context())
		if err == io.EOF {
			return all
		}
		require.NoError(w, err)
		require.NoError(w, base.Walk(w.Context(), chunk.Batches[0], func(lsn fragment.LSN, t fragment.Micros, e fragment.Entry) bool {
			if lsn >= chunk.From {
				all = append(all, readEntry{lsn, t, wordOf(e)})
			}
			return true
		}))
	}
}

func wordOf(e fragment.Entry) string {
	switch key, keyed := e.Key(); {
	case e.Tombstone():
		return "!" + string(key)
	case keyed:
		return string(key) + "=" + string(e.Data)
	}
	return string(e.Data)
}

func (w *world) requireEntries(want string) {
	w.Helper()
	var words []string
	for _, e := range w.entries() {
		words = append(words, fmt.Sprintf("%d:%s", e.lsn, e.word))
	}
	require.Equal(w, want, strings.Join(words, " "))
}

// requireDueAfter checks that a pass cleans the log after a time, and not a microsecond earlier.
func (w *world) requireDueAfter(p Pass, d time.Duration) {
	w.Helper()
	time.Sleep(d - time.Microsecond)
	require.Zero(w, w.run(p).Logs, "it was cleaned too early")
	time.Sleep(time.Microsecond)
	require.EqualValues(w, 1, w.run(p).Logs, "it was not cleaned")
}
