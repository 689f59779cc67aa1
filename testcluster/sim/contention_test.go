package sim

import (
	"fmt"
	"testing"

	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/testcluster/figures"
)

// TestContention runs seeds in which a quiet tenant has busy neighbours: see the package comment.
func TestContention(t *testing.T) {
	all := sum{faults: make(map[string]int), vain: make(map[string]int), space: make(map[string]int)}
	t.Run("seed", func(t *testing.T) {
		for _, seed := range contentionSeeds() {
			t.Run(fmt.Sprint(seed, "-", planContention(seed)), func(t *testing.T) {
				t.Parallel()
				r, err := simulate(t, seed, runContention)
				if err != nil {
					t.Fatalf("run it again with -seed %d; its steps:\n%s\n%v", seed, r.Events, err)
				}
				t.Logf("%v; its steps:\n%s", r.Space, r.Events)
				all.add(r)
			})
		}
	})
	t.Logf("%d seeds, faults %v, %v", all.seeds, all.faults, all.space)
	figures.Record(t, figures.ContentionSeeds, all.seeds)
}

// contentionSeeds are those to run. The full run has each neighbour and each trouble, and the one for the record each pair.
func contentionSeeds() []uint64 {
	if *seedFlag != 0 || *seedsFlag != 0 || figures.ForTheRecord() {
		return seeds(contentionPairs() * 3 / 2)
	}
	all := []uint64{16, 25, 56, 4, 7, 17, 18, 38, 45}
	return all[:testenv.Cases(min(testenv.Scale(2, 3), seedsFew), 2*seedsFew+1)]
}
