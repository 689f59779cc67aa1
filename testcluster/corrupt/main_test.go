package corrupt

import (
	"flag"
	"math/rand/v2"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/wpd-io/wpd/internal/dev/testenv"
)

var seedFlag = flag.Uint64("seed", 0, "the seed of all that is drawn; 0: a new one each time")

func TestMain(m *testing.M) {
	testenv.Prepare()
	goleak.VerifyTestMain(m)
}

// newSeed returns a seed that a failing test prints.
func newSeed(t *testing.T) uint64 {
	seed := *seedFlag
	if seed == 0 {
		seed = uint64(time.Now().UnixNano())
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("again with: -seed=%d", seed)
		}
	})
	return seed
}

func newRand(seed uint64, what string) *rand.Rand {
	sum := uint64(0)
	for _, c := range what {
		sum = sum*31 + uint64(c)
	}
	return rand.New(rand.NewPCG(seed, sum))
}
