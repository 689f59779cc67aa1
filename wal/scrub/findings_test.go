package scrub_test

import (
	"fmt"
	"io/fs"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/gc/chaintest"
)

// exported returns the problems that the metric names.
func (x *scrubber) exported() (all []string) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(x.ProblemGauge())
	families, err := registry.Gather()
	require.NoError(x.t, err)
	for _, family := range families {
		for _, m := range family.GetMetric() {
			kind, object := m.GetLabel()[0], m.GetLabel()[1]
			all = append(all, kind.GetValue()+" "+object.GetValue())
		}
	}
	return all
}

func TestFindsEachLostObject(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.Seal()
		entries := make(map[string]string)
		for n := uint64(2); n <= 12; n++ { // no other object says where the log began
			entries[key(n)] = fmt.Sprintf(" log1 [%d, %d)", n, n+1)
		}
		x := w.start()
		for _, lost := range w.Mem.Keys("") {
			restore := w.lose(lost)
			require.Equal(t, []string{"missing " + lost + entries[lost]}, problems(x.nextPass()))
			restore()
		}
		requireHealthy(t, x.nextPass())
	})
}

func TestShowsDamageUntilItIsRepaired(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		intact, _ := w.Mem.Object(key(12))
		w.corrupt(key(12), "1/12")
		x := w.start()
		first := x.nextPass()
		require.Equal(t, []string{"corrupt " + key(12) + " log1 [12, 13)"}, problems(first))
		require.EqualValues(t, 1, first.ProblemsTotal)
		require.Equal(t, []string{"corrupt " + key(12)}, x.exported())
		require.Equal(t, first.Problems, x.nextPass().Problems, "it keeps the time at which it was found")

		w.Mem.Put(key(12), intact)
		requireHealthy(t, x.nextPass())
		require.Empty(t, x.exported())
	})
}

func TestOneBadReadIsNoDamage(t *testing.T) {
	for name, fault := range map[string]blobtest.Fault{
		"flipped":   {Flip: 100},
		"not found": {Before: fs.ErrNotExist},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				fault.Kind = blobtest.Read
				fault.Count = 1
				var rules []*blobtest.Rule
				for _, fault.Prefix = range []string{key(3), w.Chain().Cuts[0].Index.Key} {
					rules = append(rules, w.Faults.Add(fault))
				}
				requireHealthy(t, w.start().nextPass())
				for _, rule := range rules {
					require.Equal(t, 1, rule.Hits())
				}
			})
		})
	}
}

func TestReportsOnlyEntriesThatALogStillNeeds(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.lose(key(6))
		x := w.start()
		w.Trim(w.log, 6)
		require.Equal(t, []string{"missing " + key(6) + " log1 [6, 7)"}, problems(x.nextPass()))

		create := fsm.NewCreateLog("fork", fsm.LogConfig{EntryBytesMax: fsm.EntryBytesMaxDefault}, 1)
		fork := w.Must(fsm.NewForkLog(create.GetCreateLog(), w.log, 9, 1)).Log.ID
		w.Trim(w.log, 7)
		require.Equal(t, []string{"missing " + key(6) + " fork [6, 7)"}, problems(x.nextPass()))

		w.Must(fsm.NewDeleteLog(fork))
		requireHealthy(t, x.nextPass())

		w.lose(key(8))
		w.Seal()
		w.Must(fsm.NewDeleteLog(w.log))
		requireHealthy(t, x.nextPass())
	})
}

func TestFindsForeignObjects(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		inChain := fragment.ChainPrefix(chaintest.Epoch) + "notes"
		for _, key := range []string{inChain, fragment.ChainKey(9, 0), "chains/\xff", "photos/1.jpg"} {
			w.Mem.Put(key, []byte("hello"))
		}
		want := []string{"foreign " + inChain, "foreign " + fragment.ChainPrefix(9), "foreign chains/\ufffd"}
		require.Equal(t, want, problems(w.start().nextPass()))
	})
}

func TestKeepsAHundredProblemsAndCountsAll(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		for i := range 130 {
			w.Mem.Put(fmt.Sprint("chains/stray", i), nil)
		}
		x := w.start()
		for range 2 {
			status := x.nextPass()
			require.Len(t, status.Problems, 100)
			require.Len(t, x.exported(), 100)
			require.EqualValues(t, 130, status.ProblemsTotal)
		}
	})
}
