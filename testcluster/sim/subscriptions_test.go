package sim

import (
	"fmt"
	"runtime/debug"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/figures"
)

// TestSubscriptionsAtHandovers runs seeds whose coordinators change under unreliable workers: see the package comment.
func TestSubscriptionsAtHandovers(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	all := sum{faults: make(map[string]int), vain: make(map[string]int), space: make(map[string]int)}
	t.Run("seed", func(t *testing.T) {
		for _, seed := range handoverSeeds() {
			t.Run(fmt.Sprint(seed), func(t *testing.T) {
				t.Parallel()
				r, err := simulate(t, seed, runHandovers)
				if err != nil {
					t.Fatalf("run it again with -seed %d: %v\nits steps:\n%s", seed, err, r.Events)
				}
				t.Logf("%v, faults %v, %v", r.Time.Round(time.Second), r.Faults, r.Space)
				all.add(r)
			})
		}
	})
	t.Log(all.space)
	for _, what := range subscriptionCounts {
		require.GreaterOrEqual(t, all.space[what], all.seeds, what)
	}
}

// handoverSeeds are those to run. A seed costs as much as several of a workload, so the gate has only two.
func handoverSeeds() []uint64 {
	all := workloadSeeds()
	if *seedFlag != 0 || *seedsFlag != 0 || figures.ForTheRecord() || len(all) == 1 {
		return all
	}
	return []uint64{all[0], all[len(all)-1]} // a fixed one and a fresh one
}
