package faults

import (
	"fmt"
	"runtime/debug"
	"sync"
	"testing"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/figures"
)

// logsMax is how many logs a cluster has at the same time. They share its bad
// weather, and the cost of it.
const logsMax = 100

// What a history, and a cluster, must have seen at least to show anything.
const (
	ackedMin   = 100 // appends that were acknowledged
	racedMin   = 100 // reads and tails while appends were under way
	unknownMin = 5   // appends of unknown outcome
	faultsMin  = 3   // nodes killed, paused, cut off
)

// spareHistories are those of TestHistories' first cluster. They save TestPlanted a cluster of its own.
var spareHistories []*history

// tally adds up what clusters have shown.
type tally struct {
	mu                            sync.Mutex
	histories, illegal, undecided int
	journaled, recovered          int
	faults                        map[string]int
}

// judge checks the histories of a cluster.
func (y *tally) judge(t *testing.T, hs histories) {
	y.mu.Lock()
	defer y.mu.Unlock()
	journaled := 0
	for _, h := range hs.all {
		y.histories++
		for _, c := range h.clients {
			journaled += c.journaled
		}
		switch h.check() {
		case porcupine.Illegal:
			y.illegal++
			t.Error(h.explain())
		case porcupine.Unknown:
			y.undecided++
			t.Error(h.explain())
		}
		acked, unknown, raced := len(h.acked()), h.count(testcluster.Unknown), h.raced()
		if acked < ackedMin || unknown < unknownMin || raced < racedMin {
			t.Errorf("%s shows little: %d appends were acknowledged, %d are unknown, %d reads met an append", h.name, acked, unknown, raced)
		}
	}
	t.Logf("%d histories; faults that took effect: %v", len(hs.all), hs.faults)
	y.journaled, y.recovered = y.journaled+journaled, y.recovered+hs.recovered
	require.GreaterOrEqual(t, journaled, ackedMin, "appends that were acknowledged from journals")
	for what, n := range hs.faults {
		y.faults[what] += n
	}
	require.GreaterOrEqual(t, hs.faults["kill"]+hs.faults["pause"]+hs.faults["cut"], faultsMin, "%v", hs.faults)
}

// TestHistories: whatever happens to a cluster, what its clients are answered can
// be explained by a log that does one thing after the other, each between its
// call and its answer.
func TestHistories(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // much garbage and little else: a tenth less to do
	y := &tally{faults: make(map[string]int)}
	all := figures.Scale(testenv.Pick(5, 20), 1000)
	t.Run("clusters", func(t *testing.T) {
		for k, left := uint64(0), all; left > 0; k, left = k+1, left-logsMax {
			seed := fixedSeed() + k
			t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
				t.Parallel()
				hs := live(t, seed, min(left, logsMax), 0)
				if k == 0 {
					spareHistories = hs.all
				}
				y.judge(t, hs)
			})
		}
	})
	if figures.ForTheRecord() {
		for _, what := range []string{"kill", "pause", "cut", "late-create", "store"} {
			require.Positive(t, y.faults[what], what)
		}
	}
	figures.Record(t, figures.Histories, y.histories)
	figures.Record(t, figures.Illegal, y.illegal)
	figures.Record(t, figures.Undecided, y.undecided)
	figures.Record(t, figures.LinearJournaled, y.journaled)
	figures.Record(t, figures.LinearRecovered, y.recovered)
}
