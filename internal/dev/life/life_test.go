package life

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/maintenance/compaction"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/testcluster/figures"
)

var (
	seedFlag   = flag.Uint64("seed", 0, "the only seed to run, or the first of -seeds; 0: from 1 on")
	seedsFlag  = flag.Int("seeds", 0, "how many seeds to run; 0: as many as this run is for")
	damageFlag = flag.Bool("damage", true, "with false, no seed damages anything")
)

// TestMain lowers the size at which an index is split, so that some indexes of a few logs have parts.
// It lowers the tiers of compaction, so that a short life merges packs.
func TestMain(m *testing.M) {
	indexstore.Limits = indexstore.Sizes{Whole: 600, Block: 200, RowPart: 1200, StatePart: 1200}
	compaction.Limits = compaction.Tiers{LooseFragments: 3, Growth: 2, Runs: 2, MergeRows: 1000, WindowBytes: 500}
	os.Exit(clitest.Main(m, cli.Run))
}

// TestLife runs seeds: see the package comment.
func TestLife(t *testing.T) {
	all := summary{counts: map[string]int{}, failed: map[string][]uint64{}}
	t.Run("seed", func(t *testing.T) {
		for _, seed := range seeds() {
			t.Run(fmt.Sprint(seed), func(t *testing.T) {
				clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
					l := newLife(t, base, seed)
					defer all.add(l)
					defer l.end()
					l.live()
				})
			})
		}
	})
	t.Log(all.String())
	figures.Record(t, figures.Lives, all.seeds)
	figures.Record(t, figures.LivesRepaired, all.counts[repaired])
	if figures.ForTheRecord() && *damageFlag {
		for _, kind := range damageKinds {
			require.Positive(t, all.counts["damage: "+kind.name], "no seed has damaged: %s", kind.name)
		}
		for _, what := range []string{holdKept, overrideKept, lostWithoutTrace, cleanedPastLoss, originalUsed, tombstoneGone, packsMerged, keptByMembers, ackedInOverlap, lostWithMembers, prefixResumed, prefixRefused, prefixBeyond, prefixLoss} {
			require.Positive(t, all.counts[what], "in no seed: %s", what)
		}
	}
}

// The rare cases, each of which a run at full size must meet.
const (
	holdKept         = "a hold was in a stateless node's lost last records"
	overrideKept     = "a mirror's override was in a killed node's lost data directory"
	lostWithoutTrace = "an entry is lost without a trace"
	cleanedPastLoss  = "only verify names a loss that cleaning has gone past"
	originalUsed     = "an entry of a lost cleaned part has come back from its original"
	tombstoneGone    = "a tombstone is gone"
	packsMerged      = "packs are merged"
)

func seeds() (all []uint64) {
	count := *seedsFlag
	switch {
	case count != 0:
	case *seedFlag != 0:
		count = 1
	default:
		count = figures.Scale(testenv.Pick(testenv.Scale(8, 20), 100), figures.Lives.Min)
	}
	for i := range uint64(count) {
		all = append(all, max(*seedFlag, 1)+i)
	}
	return all
}

// live is the whole life of one seed.
func (l *life) live() {
	l.must(l.start())
	l.work()
	l.pause(settleTime)
	beforeDamage := l.markTail()
	for range l.rnd.IntN(4) { // entries need no time to be safe
		l.must(l.appendTo(l.anyLog(l.anyTopic(takesAppends))))
	}
	if *damageFlag {
		l.damage()
	}
	l.letTimersRun()
	l.repair()
	l.check(beforeDamage)
}

// settleTime is how long an acknowledged change of the metadata may take to reach the bucket. An abandoned
// transaction ends within it too.
const settleTime = 5 * time.Second

// summary is what all seeds came to.
type summary struct {
	mu     sync.Mutex // guards what follows
	seeds  int
	counts map[string]int      // of the seeds in which something occurred
	failed map[string][]uint64 // seeds, by kind of failure
}

func (s *summary) add(l *life) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.seeds++
	for what := range l.occurred {
		s.counts[what]++
	}
	for kind := range l.failures {
		s.failed[kind] = append(s.failed[kind], l.seed)
	}
	if len(l.failures) > 0 {
		s.counts["failed"]++
	}
}

func (s *summary) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "of %d seeds:\n", s.seeds)
	for _, what := range slices.Sorted(maps.Keys(s.counts)) {
		fmt.Fprintf(&b, "%5d  %s\n", s.counts[what], what)
	}
	for _, kind := range slices.Sorted(maps.Keys(s.failed)) {
		seeds := slices.Sorted(slices.Values(s.failed[kind]))
		fmt.Fprintf(&b, "%5d  FAILED: %s; seeds %v\n", len(seeds), kind, seeds[:min(len(seeds), 12)])
	}
	return b.String()
}
