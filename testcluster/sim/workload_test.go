package sim

import (
	"fmt"
	"runtime/debug"
	"testing"
	"time"

	"github.com/wpd-io/wpd/internal/dev/testenv"
)

// TestWorkloads runs each workload alone, so that the failure of one hides no other: see the package comment.
func TestWorkloads(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	for _, x := range workloads {
		t.Run(x.name, func(t *testing.T) {
			for _, seed := range workloadSeeds() {
				t.Run(fmt.Sprint(seed), func(t *testing.T) {
					t.Parallel()
					r, err := simulate(t, seed, x.runAlone)
					if err != nil {
						t.Fatalf("run it again with -seed %d: %v\nits steps:\n%s", seed, err, r.Events)
					}
					t.Logf("%v, %v", r.Time.Round(time.Second), r.Space)
				})
			}
		})
	}
}

// workloadSeeds are those to run. The quick run has one.
func workloadSeeds() []uint64 {
	if *seedFlag == 0 && *seedsFlag == 0 && !testenv.Full() {
		return []uint64{1}
	}
	return seeds(20)
}
