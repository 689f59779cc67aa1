package sim

import (
	"fmt"
	"runtime/debug"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/testcluster/figures"
	"github.com/wpd-io/wpd/testcluster/kafkaload"
)

// TestStateless runs seeds of a stateless node: see the package comment.
func TestStateless(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	all := sum{faults: make(map[string]int), vain: make(map[string]int), space: make(map[string]int)}
	t.Run("seed", func(t *testing.T) {
		for _, seed := range statelessSeeds() {
			t.Run(fmt.Sprint(seed), func(t *testing.T) {
				t.Parallel()
				r, err := simulate(t, seed, runStateless)
				if err != nil {
					t.Fatalf("run it again with -seed %d; what went wrong, and when:\n%s\n%v", seed, r.Events, err)
				}
				t.Logf("%v, %d acknowledged, faults %v, %v", r.Time.Round(time.Second), r.Acked, r.Faults, r.Space)
				all.add(r)
			})
		}
	})
	t.Logf("faults that took effect: %v; that met nothing: %v; %v", all.faults, all.vain, all.space)
	if figures.ForTheRecord() {
		all.requireEffects(t)
		for _, what := range []string{tailsRefused, factsRefused, lateDuplicates, kafkaload.Commits, kafkaload.TxnCommitted, followedEntries} {
			require.GreaterOrEqual(t, all.space[what], all.seeds/3, what)
		}
	}
	figures.Record(t, figures.StatelessSeeds, all.seeds)
	figures.Record(t, figures.StatelessSuperseded, all.space[instancesSuperseded])
	figures.Record(t, figures.StatelessSupersededStarts, all.space[startsSuperseded])
	figures.Record(t, figures.StatelessStrayFences, all.space[strayFences])
	figures.Record(t, figures.StatelessFollowerReads, all.space[followerReads])
	figures.Record(t, figures.StatelessRestores, all.space[snapshotRestores])
}

// statelessSeeds are those to run. The quick run has one, in which every kind of takeover must take effect.
func statelessSeeds() []uint64 {
	if *seedFlag == 0 && *seedsFlag == 0 && !testenv.Full() {
		return []uint64{2}
	}
	return seeds(60)
}
