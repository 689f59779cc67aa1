package sim

import (
	"fmt"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/figures"
)

// TestJournalBuckets runs seeds whose nodes have journal buckets: see the package comment.
func TestJournalBuckets(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	all := sum{faults: make(map[string]int), vain: make(map[string]int), space: make(map[string]int)}
	runSeeds := func(kind string, seeds []uint64, run func(testcluster.TB, uint64, *Result)) {
		t.Run(kind, func(t *testing.T) {
			for _, seed := range seeds {
				t.Run(fmt.Sprint(seed), func(t *testing.T) {
					t.Parallel()
					r, err := simulate(t, seed, run)
					if err != nil {
						t.Fatalf("run it again with -seed %d; what went wrong, and when:\n%s\n%v", seed, r.Events, err)
					}
					t.Logf("%v, %d acknowledged, faults %v, %v", r.Time.Round(time.Second), r.Acked, r.Faults, r.Space)
					all.add(r)
				})
			}
		})
	}
	runSeeds("brief", journalBucketSeeds(200, 2, 3), withZones((*world).runBriefly))
	runSeeds("stateless", journalBucketSeeds(10), withZones((*world).runDeployment))
	runSeeds("cluster", journalBucketSeeds(6), withZones((*world).runCluster))
	t.Logf("faults that took effect: %v; that met nothing: %v; %v", all.faults, all.vain, all.space)
	if figures.ForTheRecord() {
		for kind := range all.vain {
			if strings.Contains(kind, "zone") || strings.HasPrefix(kind, "start-") {
				require.Positive(t, all.faults[kind], "no %s took effect", kind)
			}
		}
	}
	figures.Record(t, figures.ZoneSeeds, all.seeds)
	figures.Record(t, figures.ZoneRecovered, all.space[fromJournals])
	figures.Record(t, figures.ZoneFencesMet, all.space[fencesMet])
	figures.Record(t, figures.ZoneLostStarts, all.space[lostZoneStarts])
	figures.Record(t, figures.ZoneFallbacks, all.space[fallbacks])
	figures.Record(t, figures.ZoneFollowerReads, all.space[followerReads])
}

// journalBucketSeeds is like seeds, but has only the quick ones unless the run is full.
func journalBucketSeeds(forTheRecord int, quick ...uint64) []uint64 {
	if *seedFlag == 0 && *seedsFlag == 0 && !testenv.Full() {
		return quick
	}
	return seeds(forTheRecord)
}
