package logbudget

import (
	"bytes"
	"context"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/base/errs"
)

// world is metadata with one open chain.
type world struct {
	t  *testing.T
	mu sync.Mutex
	s  *fsm.State
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, s: fsm.New()}
	w.must(fsm.NewInitCluster(fragment.ClusterID{1}, fsm.FeatureLevel))
	w.must(fsm.NewRegisterBoot(fsm.Node{Identity: "n1-0", Name: "n1", Boot: 1, Nonce: fragment.Nonce{1}, Feature: fsm.FeatureLevel}))
	w.must(fsm.NewGrantChain("n1-0", 1, fsm.Grant{Window: 8}))
	w.must(fsm.NewSetTrashWindow(1e9))
	return w
}

func (w *world) view(f func(*fsm.State)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f(w.s)
}

func (w *world) apply(c *fsmpb.Command) (r fsm.Result) {
	w.view(func(s *fsm.State) {
		var err error
		if r, err = s.Apply(s.AppliedIndex()+1, c); err != nil {
			r.Err = err
		}
	})
	return r
}

func (w *world) must(c *fsmpb.Command) fsm.Result {
	w.t.Helper()
	r := w.apply(c)
	require.NoError(w.t, r.Err)
	return r
}

var plain = fsm.LogConfig{EntryBytesMax: 1000}

func create(name string) *fsmpb.Command { return fsm.NewCreateLog(name, plain, 1) }

func TestEstimateCoversTheHeap(t *testing.T) {
	live := func() int64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	const logs = 30_000
	w := newWorld(t)
	before := live()
	for i := range logs {
		c := create(fmt.Sprintf("user/%07d", i))
		c.GetCreateLog().AttachTo = 1
		w.must(c)
	}
	measured := (live() - before) / logs
	estimated := bytesOf(inUse(w.s))/logs - attachedBytes
	t.Logf("a log takes %d bytes, and counts as %d", measured, estimated)
	require.GreaterOrEqual(t, estimated, measured*97/100, "raise recordBytes")
	require.LessOrEqual(t, estimated, measured*125/100, "lower recordBytes")
}

func TestUseSurvivesARestoreAndReturnsToZero(t *testing.T) {
	w := newWorld(t)
	trashed := func(c *fsmpb.Command) fragment.LogID {
		fsm.KeepInTrash(c, &fsmpb.KeepInTrash{TimeMicros: 1})
		return w.must(c).Trash.Kept.ID
	}
	id := w.must(create("a")).Log.ID
	var items []fragment.LogID
	var previous fragment.Attachment
	for first := fragment.LSN(1); first < 100; first++ {
		previous = w.must(fsm.NewAttach(id, 1, first, previous, false)).Attachment
		w.must(fsm.NewDetach(id, previous, first+1))
		if first == 10 {
			items = append(items, trashed(fsm.NewTrim(id, 5, 11)))
		}
	}
	w.must(fsm.NewSetHold(id, "hold", 50))
	used := inUse(w.s)
	require.EqualValues(t, 2, used.Logs)
	require.Greater(t, used.Bytes, int64(300), "extents count")

	var snapshot bytes.Buffer
	require.NoError(t, w.s.Snapshot(&snapshot))
	restored, err := fsm.Restore(&snapshot, nil)
	require.NoError(t, err)
	require.Equal(t, used, inUse(restored))

	w.must(fsm.NewReleaseHold(id, "hold"))
	items = append(items, trashed(fsm.NewDeleteLog(id)))
	w.must(fsm.NewPurgeTrash(items))
	require.Zero(t, inUse(w.s))
}

func TestFullClusterAdmitsWhatExistingLogsNeed(t *testing.T) {
	w := newWorld(t)
	id := w.must(create("a")).Log.ID
	limit := NodeLimit{Limit: Limit{Bytes: 1, MemoryLimit: 160 << 20}, Node: "n1"}
	one := plain
	one.Topic.Partitions = 1
	for _, c := range []*fsmpb.Command{
		create("a"), fsm.NewCreateInternalLog("$cursors/1", plain, 1), fsm.NewConfigureTopic(id, 1, one, 1, ""), fsm.NewDeleteLog(id),
	} {
		_, err := limit.need(w.s, c)
		require.NoError(t, err, "%v", c)
	}
	_, err := limit.need(w.s, create("b"))
	require.ErrorContains(t, err, "160 MiB of node n1")
	_, err = NodeLimit{}.need(w.s, create("b"))
	require.NoError(t, err)
}

func TestLongAttributesCount(t *testing.T) {
	w := newWorld(t)
	limit := NodeLimit{Limit: Limit{Bytes: logBytes + 100}}
	long := plain
	long.Attributes = strings.Repeat("x", 200)
	_, err := limit.need(w.s, create("a"))
	require.NoError(t, err)
	_, err = limit.need(w.s, fsm.NewCreateLog("a", long, 1))
	require.ErrorContains(t, err, "1 is over the limit of 0")
}

func TestConcurrentCreationsFillTheLimitExactly(t *testing.T) {
	const fit = 200
	w := newWorld(t)
	limit := NodeLimit{Limit: Limit{Bytes: fit * (logBytes + 4)}}
	var gate Gate
	var refused atomic.Int64
	var all sync.WaitGroup
	for i := range 2 * fit {
		all.Go(func() {
			c := create(fmt.Sprintf("%04d", i))
			leave, err := gate.Enter(t.Context(), limit, w.view, c)
			if errs.Has[*fsm.QuotaError](err) {
				refused.Add(1)
				return
			}
			defer leave()
			time.Sleep(time.Millisecond) // the proposal
			w.apply(c)
		})
	}
	all.Wait()
	require.Equal(t, fit, w.s.LogCount())
	require.EqualValues(t, fit, refused.Load())
}

func TestCreationsInFlightAreBounded(t *testing.T) {
	w := newWorld(t)
	limit := NodeLimit{Limit: Limit{Bytes: 2 * inFlightShare * (logBytes + 1)}}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	var gate Gate
	_, err := gate.Enter(ended, limit, w.view, create("a"))
	require.NoError(t, err)
	leave, err := gate.Enter(ended, limit, w.view, create("b"))
	require.NoError(t, err)
	_, err = gate.Enter(ended, limit, w.view, create("c"))
	require.ErrorIs(t, err, context.Canceled)
	leave()
	_, err = gate.Enter(ended, limit, w.view, create("c"))
	require.NoError(t, err)
}
