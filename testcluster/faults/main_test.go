package faults

import (
	"cmp"
	"flag"
	"math/rand/v2"
	"testing"

	"go.uber.org/goleak"

	"github.com/wpd-io/wpd/internal/dev/testenv"
)

var seedFlag = flag.Uint64("seed", 0, "the seed of all that is drawn; 0: a new one each time, and 1 for linearizability")

func TestMain(m *testing.M) {
	testenv.Prepare()
	goleak.VerifyTestMain(m)
}

// seed returns the seed of a test, and logs it.
func seed(t *testing.T) uint64 {
	s := cmp.Or(*seedFlag, rand.Uint64N(1<<32))
	t.Logf("repeat with -seed %d", s)
	return s
}

// fixedSeed returns a seed that is the same in every run, unless the flag changes it.
func fixedSeed() uint64 { return cmp.Or(*seedFlag, 1) }
