package sim

import (
	"fmt"
	"testing"
	"time"
)

// TestPrefixAtMoves runs seeds whose logs move under the followers of a prefix: see the package comment.
func TestPrefixAtMoves(t *testing.T) {
	for _, seed := range workloadSeeds() {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			r, err := simulate(t, seed, runMoves)
			if err != nil {
				t.Fatalf("run it again with -seed %d: %v\nits steps:\n%s", seed, err, r.Events)
			}
			t.Logf("%v, faults %v, %v", r.Time.Round(time.Second), r.Faults, r.Space)
		})
	}
}
