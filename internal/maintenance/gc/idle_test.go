package gc

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/maintenance/compaction"
	"github.com/wpd-io/wpd/internal/maintenance/gc/chaintest"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

var plainLog = fsm.LogConfig{EntryBytesMax: fsm.EntryBytesMaxDefault}

// idleLogs returns a sealed chain of logs with one small entry each.
func idleLogs(t *testing.T, n int) (w *chaintest.World, logs []fragment.LogID) {
	w = chaintest.New(t)
	logs = w.Logs(n)
	for some := range slices.Chunk(logs, 1000) {
		w.Fragments(1, 10, some...)
	}
	w.Seal()
	return w, logs
}

// allocations returns how many objects and bytes f allocates.
func allocations(f func()) (objects, bytes uint64) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.Mallocs - before.Mallocs, after.TotalAlloc - before.TotalAlloc
}

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func TestIdleLogsCostACycleOnlyItsCheckpoint(t *testing.T) {
	const idle = 10_000
	bubble.Test(t, func(t *testing.T) {
		w, logs := idleLogs(t, idle)
		meter := &chaintest.Meter{Raw: w.Mem}
		s := New(Config{Store: blobstore.New(meter, blobstore.Options{}), Meta: w, Interval: interval})
		cycle := func() { require.NoError(t, s.inTurn(t.Context(), &Report{}, s.background)) }
		compact := func() {
			require.NoError(t, s.compact(t.Context(), &Report{}, false, func(*fsm.Chain) bool { return true }))
		}
		for range 4 {
			cycle()
		}
		require.False(t, s.collection().Pending())

		objects, _ := allocations(func() { require.Zero(t, meter.During(cycle)) })
		require.Less(t, objects, uint64(idle/50), "nothing has changed")

		w.Must(fsm.NewCreateLog("new", plainLog, 1))
		for i := range 10 {
			w.Must(fsm.NewSetHold(logs[i*idle/10], "h", 0))
		}
		objects, _ = allocations(func() { require.Zero(t, meter.During(compact)) })
		require.Less(t, objects, uint64(idle/50), "other logs have changed")

		before := liveHeap()
		state, err := s.state(t.Context())
		require.NoError(t, err)
		point, err := s.read(t.Context(), s.recorded)
		require.NoError(t, err)
		perLog := (liveHeap() - before) / idle
		t.Logf("a collection holds %d bytes for each log", perLog)
		require.Less(t, perLog, int64(150), "its states share the records of the logs")
		require.Equal(t, point.LogCount()+1, state.LogCount())
	})
}

// changingMeta makes a change during some view of the metadata.
type changingMeta struct {
	*chaintest.World
	views  atomic.Int64 // until then
	change func()
}

func (m *changingMeta) View(f func(*fsm.State)) {
	m.World.View(f)
	if m.views.Add(-1) == 0 {
		m.change()
	}
}

// Logs are trimmed, forked and deleted, also during a pass. A compactor that knows nothing then finds no work left.
func TestCompactionEqualsAFullLook(t *testing.T) {
	var jobs uint64
	for seed := range uint64(12) {
		bubble.Test(t, func(t *testing.T) {
			w, rnd := chaintest.New(t), rand.New(rand.NewPCG(seed, 0))
			logs := w.Logs(40)
			w.Fragments(2, 10, logs...)
			// Each of these has most of the bytes that are left without those before it, so its end makes work.
			var large []fragment.LogID
			for i, n := range rnd.Perm(len(logs))[:6] {
				large = append(large, logs[n])
				w.Fragments(1, 400_000>>(3*i/2), logs[n])
			}
			w.Seal()
			w.Must(fsm.NewSetTrashWindow(fragment.Micros(time.Hour.Microseconds())))
			meta := &changingMeta{World: w, change: func() { releaseSome(w, rnd, large) }}
			c := compaction.New(compaction.Config{Store: w.Store, Meta: meta})
			compact := func(c *compaction.Compactor) uint64 {
				stats, err := c.Chain(t.Context(), chaintest.Epoch, false)
				require.NoError(t, err)
				return stats.Jobs
			}
			for step := range 25 {
				meta.change()
				meta.views.Store(int64(rnd.IntN(30)))
				jobs += compact(c)
				meta.views.Store(0)
				jobs += compact(c)
				require.Zero(t, compact(compaction.New(compaction.Config{Store: w.Store, Meta: w})), "seed %d, step %d", seed, step)
			}
		})
	}
	require.Greater(t, jobs, uint64(30))
}

// releaseSome changes who needs the entries of the first of logs that is still needed.
func releaseSome(w *chaintest.World, rnd *rand.Rand, logs []fragment.LogID) {
	var uses []fsm.Use
	var tail fragment.LSN
	var next fragment.LogID
	w.View(func(m *fsm.State) {
		next = m.HighestLog() + 1
		for i := 0; i < len(logs) && len(uses) == 0; i++ {
			tail = w.Tail(logs[i])
			uses = slices.DeleteFunc(m.Uses(logs[i], fragment.Attachment(logs[i])), func(u fsm.Use) bool { return u.From >= tail })
		}
	})
	if len(uses) == 0 {
		return
	}
	u := uses[rnd.IntN(len(uses))]
	command := fsm.NewDeleteLog(u.Log.ID)
	switch n := rnd.IntN(4); {
	case u.Trash != nil:
		command = fsm.NewPurgeTrash([]fragment.LogID{u.Trash.ID})
	case n == 0:
		command = fsm.NewForkLog(fsm.NewCreateLog(fmt.Sprint("fork", next), plainLog, 1).GetCreateLog(), u.Log.ID, tail, 1)
	case n == 1:
		command = fsm.NewTrim(u.Log.ID, tail, tail)
	}
	if rnd.IntN(2) == 0 {
		fsm.KeepInTrash(command, &fsmpb.KeepInTrash{TimeMicros: 1})
	}
	w.Must(command)
}
