package retention

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"slices"
	"sort"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/trash"
)

const (
	me, other  = "me", "other"
	entryBytes = 100
	hour       = fragment.Micros(time.Hour / time.Microsecond)
)

// world is the real metadata of two nodes, with logs that have a row for each entry. It changes only between passes.
type world struct {
	*testing.T
	state    *fsm.State
	open     map[string]fragment.Epoch // by node
	leads    bool
	clockOff bool
	times    map[fragment.LogID][]fragment.Micros // of the entries
	grown    []fragment.LogID
	overflow bool         // grown is not complete
	tails    atomic.Int64 // calls of Tail
}

func newWorld(t *testing.T) *world {
	w := &world{T: t, state: fsm.New(), open: map[string]fragment.Epoch{}, leads: true, times: map[fragment.LogID][]fragment.Micros{}}
	w.do(fsm.NewInitCluster(fragment.ClusterID{1}, fsm.FeatureLevel))
	for _, node := range []string{me, other} {
		w.do(fsm.NewRegisterBoot(fsm.Node{Identity: node, Name: node, Boot: 1, Feature: fsm.FeatureLevel}))
		w.open[node] = w.do(fsm.NewGrantChain(node, 1, fsm.Grant{Window: 1})).Epoch
	}
	return w
}

func (w *world) do(c *fsmpb.Command) fsm.Result {
	r, err := w.Propose(w.Context(), c)
	require.NoError(w, err)
	return r
}

func (w *world) Propose(_ context.Context, c *fsmpb.Command) (fsm.Result, error) {
	r, err := w.state.Apply(w.state.AppliedIndex()+1, c)
	require.NoError(w, err)
	return r, r.Err
}

func (w *world) View(f func(*fsm.State))             { f(w.state) }
func (w *world) FreezeApplied() (*fsm.Frozen, error) { return w.state.Freeze(), nil }
func (w *world) Identity() string                    { return me }
func (w *world) Leads() bool                         { return w.leads }
func (w *world) ClockSkew() (time.Duration, bool)    { return time.Hour, !w.clockOff }

func (w *world) takeGrown() (grown []fragment.LogID, complete bool) {
	if !w.overflow {
		grown, complete = w.grown, true
	}
	w.grown = nil
	w.overflow = false
	return grown, complete
}

func (w *world) tail(id fragment.LogID) fragment.LSN { return fragment.LSN(len(w.times[id]) + 1) }

func (w *world) Tail(_ context.Context, id fragment.LogID, _ api.Level) (fragment.LSN, time.Duration, error) {
	w.tails.Add(1)
	return w.tail(id), 0, nil
}

func (w *world) Rows(_ context.Context, id fragment.LogID, from fragment.LSN, most int) (rows []fragment.Row, _ error) {
	for lsn := from; lsn < w.tail(id) && len(rows) < most; lsn++ {
		at := w.times[id][lsn-1]
		rows = append(rows, fragment.Row{First: lsn, Count: 1, Length: entryBytes, TimeMin: at, TimeMax: at})
	}
	return rows, nil
}

func (w *world) StoredAt(_ context.Context, id fragment.LogID, lsn fragment.LSN) (fragment.Micros, error) {
	return w.times[id][lsn-1], nil
}

// position is a stream that only finds a time.
type position fragment.LSN

func (p position) Position() fragment.LSN                { return fragment.LSN(p) }
func (position) Next(context.Context) (api.Chunk, error) { return api.Chunk{}, io.EOF }
func (position) Close() error                            { return nil }

func (w *world) Read(_ context.Context, r api.ReadRequest) (api.Stream, error) {
	l, _ := w.state.Log(r.Log)
	times := w.times[r.Log]
	return position(max(l.First, fragment.LSN(1+sort.Search(len(times), func(i int) bool { return times[i] >= r.Time })))), nil
}

func (w *world) create(c fsm.LogConfig) fragment.LogID {
	c.EntryBytesMax = fsm.EntryBytesMaxDefault
	return w.do(fsm.NewCreateLog(fmt.Sprint("log", w.state.HighestLog()), c, 1)).Log.ID
}

// append appends an entry at the log's writer, or else at node.
func (w *world) append(id fragment.LogID, node string) {
	if _, attached := w.state.Owner(id); !attached {
		l, _ := w.state.Log(id)
		last, _ := l.Last()
		w.do(fsm.NewAttach(id, w.open[node], w.tail(id), last.Attachment, false))
	}
	w.times[id] = append(w.times[id], fragment.Micros(time.Now().UnixMicro()))
	if c, _ := w.state.Owner(id); c.Node == me {
		w.grown = append(w.grown, id)
	}
}

// replaceChain seals a node's chain.
func (w *world) replaceChain(node string) {
	w.do(fsm.NewBeginSeal(w.open[node], 0, node))
	w.do(fsm.NewSeal(w.open[node], fsm.Seal{At: 1, Index: fragment.IndexRef{Key: "index", Size: 1}}))
	w.open[node] = w.do(fsm.NewGrantChain(node, 1, fsm.Grant{Window: 1})).Epoch
}

// run does a pass of the background, and returns how many logs it has trimmed and loaded.
func (w *world) run(s *Service) (trimmed, loaded int) {
	w.tails.Store(0)
	trims, err := s.Run(w.Context(), false)
	require.NoError(w, err)
	return len(trims), int(w.tails.Load())
}

func (w *world) fullLook() []fsm.Expiry {
	trims, err := New(w, w, noTrash{}, func() ([]fragment.LogID, bool) { return nil, false }).Plan(w.Context())
	require.NoError(w, err)
	return trims
}

func (w *world) changeAtRandom(rnd *rand.Rand) {
	config := fsm.LogConfig{
		EntryBytesMax: fsm.EntryBytesMaxDefault, RetentionAge: fragment.Micros(rnd.IntN(3)) * hour, RetentionBytes: uint64(rnd.IntN(3)) * entryBytes,
	}
	node := []string{me, other}[rnd.IntN(2)]
	logs := slices.Collect(w.state.Logs(""))
	if len(logs) < 12 {
		w.create(config)
		return
	}
	l := logs[rnd.IntN(len(logs))]
	_, attached := w.state.Owner(l.ID)
	switch n := rnd.IntN(24); {
	case n == 0:
		w.do(fsm.NewConfigureLog(l.ID, l.ConfigVersion, config))
	case n == 1:
		w.do(fsm.NewSetHold(l.ID, "h", l.First+fragment.LSN(rnd.IntN(2))))
	case n <= 4 && len(l.Holds) > 0:
		w.do(fsm.NewReleaseHold(l.ID, "h"))
	case n == 2:
		w.do(fsm.NewDeleteLog(l.ID))
	case n == 5:
		w.replaceChain(node)
	case n == 6:
		w.leads = !w.leads
	case n == 7:
		w.overflow = true
	case n == 8 && attached:
		w.do(fsm.NewDetach(l.ID, l.Attachment, w.tail(l.ID)))
	case n <= 11:
		time.Sleep(time.Duration(rnd.IntN(4)) * 15 * time.Minute)
	default:
		w.append(l.ID, node)
	}
}

func TestPassesEqualAFullLook(t *testing.T) {
	for seed := range uint64(10) {
		bubble.Test(t, func(t *testing.T) {
			w, rnd := newWorld(t), rand.New(rand.NewPCG(seed, 0))
			s := New(w, w, noTrash{}, w.takeGrown)
			trimmed := 0
			for step := range 400 {
				for range rnd.IntN(6) {
					w.changeAtRandom(rnd)
				}
				want := w.fullLook()
				if rnd.IntN(4) == 0 {
					plan, err := s.Plan(t.Context())
					require.NoError(t, err)
					require.ElementsMatch(t, want, plan, "seed %d, step %d", seed, step)
					continue
				}
				all := rnd.IntN(8) == 0
				want = slices.DeleteFunc(want, func(x fsm.Expiry) bool {
					c, attached := w.state.Owner(x.Log)
					return !all && (attached && c.Node != me || !attached && !w.leads)
				})
				trims, err := s.Run(t.Context(), all)
				require.NoError(t, err)
				require.ElementsMatch(t, want, trims, "seed %d, step %d", seed, step)
				trimmed += len(trims)
			}
			require.Greater(t, trimmed, 50)
		})
	}
}

func allocatedBy(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// Half of the idle logs are on a sealed chain, and half on this node's open one.
func TestIdleLogsAreNotExamined(t *testing.T) {
	const idle, active = 30_000, 10
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		for i := range idle {
			if i == idle/2 {
				w.replaceChain(me)
			}
			w.append(w.create(fsm.LogConfig{RetentionAge: 24 * hour, RetentionBytes: entryBytes}), me)
		}
		s := New(w, w, noTrash{}, w.takeGrown)
		requirePass := func(wantTrimmed, wantLoaded int) {
			t.Helper()
			trimmed, loaded := w.run(s)
			require.Equal(t, []int{wantTrimmed, wantLoaded}, []int{trimmed, loaded})
		}
		began := time.Now()
		requirePass(0, idle)
		require.Greater(t, time.Since(began), time.Second, "the first pass is paced")

		time.Sleep(time.Hour)
		require.Less(t, allocatedBy(func() { requirePass(0, 0) }), uint64(idle), "bytes")

		for i := range fragment.LogID(active) {
			w.append(1+i*idle/active, me)
		}
		require.Less(t, allocatedBy(func() { requirePass(active, active) }), uint64(4*idle), "bytes")
		requirePass(0, active) // their records have changed
		requirePass(0, 0)

		w.clockOff = true
		_, err := s.Run(t.Context(), false)
		require.ErrorContains(t, err, "trims nothing by age", "although no log is due")
		w.clockOff = false

		time.Sleep(23*time.Hour + time.Minute)
		requirePass(idle-active, idle)
	})
}

// noTrash is for metadata whose trash is off.
type noTrash struct{ Trash }

func (noTrash) Gaps() *trash.GapWatch { return trash.NewGapWatch() }
