package sim

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/testcluster/figures"
	"github.com/wpd-io/wpd/testcluster/kafkaload"
)

var (
	seedFlag  = flag.Uint64("seed", 0, "the only seed to run, or the first of -seeds; 0: fixed ones, from 1 on, and fresh ones")
	seedsFlag = flag.Int("seeds", 0, "how many fixed seeds to run, and half as many fresh ones; 0: as many as this run is for")
)

func init() {
	flag.BoolVar(&allOnCloud, "cloud", false, "run every seed of TestSimulation on the model of S3, and not one in three")
}

// A seed that fails is run again so often, to find out how often it does, unless the
// time of the test ends first: what is left of it then is for those under way.
const (
	againMax    = 10
	againSpared = time.Minute
)

// simulate runs a seed. The error is what was wrong.
func simulate(t *testing.T, seed uint64, run func(testcluster.TB, uint64, *Result)) (r Result, err error) {
	bubble.Test(t, func(t *testing.T) {
		err = testcluster.Run(fmt.Sprintf("seed %d", seed), func(t testcluster.TB) { run(t, seed, &r) })
	})
	return r, err
}

// sum is what all seeds came to.
type sum struct {
	mu       sync.Mutex // guards what follows
	seeds    int
	time     time.Duration
	acked    int
	merges   int
	installs int
	faults   map[string]int
	vain     map[string]int
	space    map[string]int
	failed   []uint64 // seeds
}

func (s *sum) add(r Result) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.seeds++
	s.time += r.Time
	s.acked += r.Acked
	s.merges += r.Merges
	s.installs += r.Installs
	for kind, n := range r.Faults {
		s.faults[kind] += n
	}
	for kind, n := range r.Vain {
		s.vain[kind] += n
	}
	for what, n := range r.Space {
		s.space[what] += n
	}
}

// requireEffects fails if a kind of fault never took effect. Some meet nothing in most tries, so only the full
// number of seeds can tell.
func (s *sum) requireEffects(t *testing.T) {
	t.Helper()
	if *seedsFlag != 0 {
		return
	}
	for kind := range s.vain {
		require.Positive(t, s.faults[kind], "no %s took effect", kind)
	}
}

func (s *sum) fail(seed uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failed = append(s.failed, seed)
}

// TestSimulation runs seeds: see the package comment.
func TestSimulation(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // little is alive, and much is made
	all := sum{faults: make(map[string]int), vain: make(map[string]int), space: make(map[string]int)}
	t.Run("seed", func(t *testing.T) {
		for _, seed := range stormSeeds() {
			t.Run(fmt.Sprint(seed), func(t *testing.T) {
				t.Parallel()
				r, err := simulate(t, seed, run)
				if err != nil {
					t.Errorf("run it again with -seed %d -cloud=%t; what went wrong, and when:\n%s\n%v", seed, allOnCloud, r.Events, err)
					all.fail(seed)
					return
				}
				t.Logf("%d nodes, %v, %d acknowledged, faults %v, %v", r.Nodes, r.Time.Round(time.Second), r.Acked, r.Faults, r.Space)
				all.add(r)
			})
		}
	})
	t.Run("again", func(t *testing.T) {
		for _, seed := range all.failed {
			t.Run(fmt.Sprint(seed), func(t *testing.T) {
				t.Parallel()
				t.Error(again(t, seed)) // of one that passes, nothing would be shown
			})
		}
	})
	faults := 0
	for _, n := range all.faults {
		faults += n
	}
	t.Logf("faults that took effect: %v; that met nothing: %v; merges of cuts: %d; %v", all.faults, all.vain, all.merges, all.space)
	if all.seeds > 1 {
		require.Positive(t, all.space[packMerges], packMerges)
	}
	if figures.ForTheRecord() {
		all.requireEffects(t)
		require.Positive(t, all.merges, "no cuts were merged")
		require.GreaterOrEqual(t, all.space[lateDuplicates], all.seeds/3, lateDuplicates)
		require.GreaterOrEqual(t, all.space[upgraded], all.seeds/8, upgraded)
		for _, what := range []string{"whole cycle", packMerges, "pause", "resume", holdsReached, retired, wholeReads, forksMade, forkReads, undone, restoredLogs, switches, verdicts, encryptedLogs, moves, withBase + "data directory"} {
			require.GreaterOrEqual(t, all.space[what], all.seeds/3, what)
		}
		for _, what := range []string{prefixMidRound, prefixTailStarts, prefixStalls, prefixGaps, prefixTrims, prefixTrimErrors, prefixDeletions} {
			require.GreaterOrEqual(t, all.space[what], all.seeds, what)
		}
		for _, what := range subscriptionCounts {
			require.GreaterOrEqual(t, all.space[what], all.seeds/3, what)
		}
		// Half of the calls go back to an old position, and chains are retired within minutes.
		require.Less(t, all.space[prefixMayHaveMissed], all.space[prefixCalls]/3, prefixMayHaveMissed)
	}
	figures.Record(t, figures.Seeds, all.seeds)
	figures.Record(t, figures.Minutes, int(all.time.Minutes()))
	figures.Record(t, figures.SimFaults, faults)
	figures.Record(t, figures.SimSickness, all.space[survivedSickness])
	figures.Record(t, figures.SimWrongVerdicts, all.faults[wrongVerdict])
	figures.Record(t, figures.SimInstalls, all.installs)
	figures.Record(t, figures.SimAcked, all.acked)
	figures.Record(t, figures.SimExpired, all.space[expired])
	figures.Record(t, figures.SimCompactions, all.space[compactions])
	figures.Record(t, figures.SimDeletions, all.space[deletions])
	figures.Record(t, figures.SimJournaled, all.space[journaled])
	figures.Record(t, figures.SimRecovered, all.space[fromJournals])
	figures.Record(t, figures.SimRuined, all.space[ruinsMet])
	figures.Record(t, figures.SimKafka, all.space[kafkaload.Produced])
	figures.Record(t, figures.SimKafkaRepeated, all.space[kafkaload.Repeated])
	figures.Record(t, figures.SimKafkaAbandoned, all.space[kafkaload.Abandoned])
	figures.Record(t, figures.SimGenerations, all.space[kafkaload.Rebalances])
	figures.Record(t, figures.SimCommits, all.space[kafkaload.Commits])
	figures.Record(t, figures.SimStaleCommits, all.space[kafkaload.Refusals])
	figures.Record(t, figures.SimTxnCommitted, all.space[kafkaload.TxnCommitted])
	figures.Record(t, figures.SimTxnAborted, all.space[kafkaload.TxnAborted])
	figures.Record(t, figures.SimTxnFenced, all.space[kafkaload.TxnFenced])
	figures.Record(t, figures.SimEncrypted, all.space[encryptedLogs])
	figures.Record(t, figures.SimCleaned, all.space[cleanedEntries])
	figures.Record(t, figures.SimReplays, all.space[tableReplays])
	figures.Record(t, figures.SimWithJournals, all.space[withJournals])
	figures.Record(t, figures.SimWithoutJournals, all.space[withoutJournals])
	figures.Record(t, figures.SimBackups, all.space[ofOneMoment])
	figures.Record(t, figures.SimGivenUp, all.space[givenUp])
}

// TestQuietRuns runs seeds without storms: see the package comment.
func TestQuietRuns(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	all := sum{space: make(map[string]int)}
	t.Run("seed", func(t *testing.T) {
		for _, seed := range seeds(200) {
			t.Run(fmt.Sprint(seed), func(t *testing.T) {
				t.Parallel()
				r, err := simulate(t, seed, runQuiet)
				if err != nil {
					t.Fatalf("run it again with -seed %d; its steps:\n%s\n%v", seed, r.Events, err)
				}
				all.add(r)
			})
		}
	})
	t.Log(all.space)
	figures.Record(t, figures.QuietRecoveries, all.space[withJournals]+all.space[withoutJournals]+all.space[fromBackup])
	figures.Record(t, figures.QuietFiveNodes, all.space[ofFiveNodes])
	figures.Record(t, figures.QuietOneJournal, all.space[ofOneJournal])
	figures.Record(t, figures.QuietNoCheckpoint, all.space[withBase+"none"])
	figures.Record(t, figures.QuietIdleMoves, all.space[idleMoves])
}

// stormSeeds are those of TestSimulation. Outside the gate it is only the first, which has the most kinds of clients.
func stormSeeds() []uint64 {
	all := seeds(200)
	if *seedFlag != 0 || *seedsFlag != 0 {
		return all
	}
	return testenv.Scale(all[:1], all)
}

// seeds are those to run. A run for the record has so many fixed ones.
func seeds(forTheRecord int) (all []uint64) {
	if *seedFlag != 0 {
		for i := range max(1, *seedsFlag) {
			all = append(all, *seedFlag+uint64(i))
		}
		return all
	}
	fixed := *seedsFlag
	if fixed == 0 {
		fixed = figures.Scale(testenv.Pick(min(2, seedsFew), seedsFew), forTheRecord)
	}
	for i := range fixed {
		all = append(all, uint64(i+1))
	}
	base := rand.Uint64() >> 16
	for i := range fixed / 2 {
		all = append(all, base+uint64(i))
	}
	return all
}

// again tells how often a seed fails: it decides what goes wrong, but not which
// goroutine is first.
func again(t *testing.T, seed uint64) string {
	end, ends := t.Deadline()
	failed, runs := 0, 0
	for ; runs < againMax && (!ends || time.Until(end) > againSpared); runs++ {
		if _, err := simulate(t, seed, run); err != nil {
			failed++
		}
	}
	return fmt.Sprintf("of %d more runs of seed %d, %d failed", runs, seed, failed)
}
