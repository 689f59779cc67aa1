package sim

import (
	"fmt"
	"testing"
	"time"
)

// TestLulls runs seeds whose clients are idle between the faults: see the package comment.
func TestLulls(t *testing.T) {
	for _, seed := range workloadSeeds() {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			r, err := simulate(t, seed, runLulls)
			if err != nil {
				t.Fatalf("run it again with -seed %d: %v\nits steps:\n%s", seed, err, r.Events)
			}
			t.Logf("%d nodes, %v, faults %v, %v", r.Nodes, r.Time.Round(time.Second), r.Faults, r.Space)
		})
	}
}
