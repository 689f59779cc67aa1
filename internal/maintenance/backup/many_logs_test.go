package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/gc/chaintest"
)

// idleLogs is a sealed chain whose logs have an entry each, and its copy.
type idleLogs struct {
	*chaintest.World
	t      *testing.T
	config Config
	copy   *watchedCopy
	logs   int
	runs   int
}

// watchedCopy counts the reads of indexes, and can note the live heap whenever a checkpoint is listed or read.
type watchedCopy struct {
	*blobtest.Mem
	mu       sync.Mutex
	indexes  int
	sampling bool
	heapMax  uint64
}

func liveHeap() uint64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

func (c *watchedCopy) note(key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.sampling && strings.HasPrefix(key, "checkpoints/") {
		c.heapMax = max(c.heapMax, liveHeap())
	}
}

func (c *watchedCopy) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	c.note(key)
	if strings.HasPrefix(key, fragment.IndexPrefix(chaintest.Epoch)) {
		c.mu.Lock()
		c.indexes++
		c.mu.Unlock()
	}
	return c.Mem.ReadRange(ctx, key, offset, length)
}

func (c *watchedCopy) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	c.note(prefix)
	return c.Mem.List(ctx, prefix, after)
}

func newIdleLogs(t *testing.T, logs int) *idleLogs {
	w := &idleLogs{World: chaintest.New(t), t: t, copy: &watchedCopy{Mem: blobtest.NewMem()}, logs: logs}
	w.Mem.Put(fragment.ClusterKey, fmt.Appendf(nil, `{"version":1,"cluster":%q}`, fragment.ClusterID{1}))
	for i := range logs {
		w.Append(w.Log(fsm.LogConfig{}), 1, 10)
		if i%1000 == 999 {
			w.Flush()
		}
	}
	w.Flush()
	w.Seal()
	save := func(ctx context.Context, to io.Writer) (Moment, error) {
		return Moment{Failure: "the writers were not asked"}, w.Snapshot(ctx, to)
	}
	w.config = Config{Moment: save, Source: w.Store, Target: blobstore.New(w.copy, blobstore.Options{}), Logger: slog.New(slog.DiscardHandler)}
	return w
}

// shareMetadata makes the runs those of a node in this process.
func (w *idleLogs) shareMetadata() {
	w.config.Freeze = func(context.Context) (s *fsm.State, _ Moment, _ error) {
		w.View(func(m *fsm.State) { s = m.Freeze().Copy() })
		return s, Moment{}, nil
	}
}

// run makes a run after a change of the metadata, and requires that it knows the end of each log.
func (w *idleLogs) run() *Report {
	w.runs++
	w.Trim(fragment.LogID(w.runs), 2)
	w.copy.indexes = 0
	r, err := Run(w.t.Context(), w.config)
	require.NoError(w.t, err)
	require.Len(w.t, r.Logs, w.logs)
	for _, l := range r.Logs {
		if l.End != 2 {
			w.t.Fatalf("log %s ends at %d, want 2", l.Log, l.End)
		}
	}
	return r
}

// heapOfRun returns the bytes for each log that a run has in memory at most.
func (w *idleLogs) heapOfRun() int {
	before := liveHeap()
	w.copy.sampling = true
	require.False(w.t, w.run().Rechecked)
	w.copy.sampling = false
	return (int(w.copy.heapMax) - int(before)) / w.logs
}

func TestRunHoldsNoCopiesOfIdleLogs(t *testing.T) {
	for _, keep := range []time.Duration{0, 90 * time.Minute} {
		t.Run(fmt.Sprint("keep ", keep), func(t *testing.T) {
			w := newIdleLogs(t, 2000)
			began := time.Now()
			w.config.Now = func() time.Time { return began.Add(time.Duration(w.runs) * time.Hour) }
			w.config.Keep = keep
			w.shareMetadata()
			for range 4 { // until runs expire, and checkpoints are deleted
				w.run()
			}
			heap := w.heapOfRun()
			t.Logf("%d bytes for each log", heap)
			require.Less(t, heap, 600, "all checkpoints together take less than one copy of the metadata")
			require.Zero(t, w.copy.indexes)
		})
	}
}

func TestFullSummaryLeavesOutSealedChains(t *testing.T) {
	w := newIdleLogs(t, 200)
	w.config.summaryBytesMax = 1000
	require.True(t, w.run().Rechecked)
	require.False(t, w.run().Rechecked)
	require.Positive(t, w.copy.indexes, "the ends come from the indexes")

	w.config.summaryBytesMax = 0
	require.False(t, w.run().Rechecked)
	require.False(t, w.run().Rechecked)
	require.Zero(t, w.copy.indexes)
}

func TestEndsAreEncodedAsAMap(t *testing.T) {
	for _, ends := range []map[uint64]uint64{{}, {1: 5, 10: 1, 100: 7, 2: 1 << 63, 19: 3, 1 << 32: 9}} {
		want, err := json.Marshal(ends)
		require.NoError(t, err)
		spaced, err := json.MarshalIndent(ends, "", " ")
		require.NoError(t, err)
		var list endList
		require.NoError(t, json.Unmarshal(spaced, &list))
		for a, end := range ends {
			require.EqualValues(t, end, list.of(fragment.Attachment(a)))
		}
		require.Zero(t, list.of(3))
		got, err := json.Marshal(list)
		require.NoError(t, err)
		require.Equal(t, string(want), string(got))
	}
	for _, bad := range []string{`[1]`, `7`, `"1:2"`, `{"a":1}`, `{"1":-1}`, `{"1":{"2":3}}`, `{"1":{}}`} {
		require.Error(t, json.Unmarshal([]byte(bad), new(endList)), bad)
	}
}
