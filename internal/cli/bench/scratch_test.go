package bench

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/dev/testenv"
)

// scratchLeft are the objects that a server has made to measure its bucket.
func scratchLeft(t *testing.T, w *clitest.World) []string {
	left, err := filepath.Glob(filepath.Join(strings.TrimPrefix(w.Bucket, "file://"), "scratch", "*"))
	require.NoError(t, err)
	return left
}

// What a server makes to measure its bucket stays from one round to the next,
// and is gone after the bench, in whichever way that ends.
func TestBenchLeavesNoScratch(t *testing.T) {
	testenv.FullOnly(t, "samples in real time")
	w := clitest.BenchServer(t, true)
	const round = 2*2 + smallMin // objects at least
	run := []string{"bench", "append", "--entries", "100000", "--rounds", "1000", "--window", "2", "--warmup", "0"}
	begin := func() *clitest.Process {
		p := w.Start(run...)
		require.Eventually(t, func() bool { return len(scratchLeft(t, w)) > 2*round }, 30*time.Second, time.Millisecond)
		return p
	}
	p := begin()
	p.Signal(os.Interrupt)
	code, _ := p.End()
	require.Equal(t, exit.Interrupted, code, p.Said())
	require.Empty(t, scratchLeft(t, w), "after an interrupt")
	require.Empty(t, logsLeft(w))

	p = begin()
	p.Signal(os.Kill)
	_, _ = p.End()
	require.Eventually(t, func() bool { return len(scratchLeft(t, w)) == 0 }, 30*time.Second, time.Millisecond, "after kill -9")

	p = begin()
	again := w.Fails(exit.Unavailable, "bench", "append", "--entries", "10", "--rounds", "1", "--window", "1", "--warmup", "0")
	require.Contains(t, again, "another measurement of the bucket is running")
	p.Signal(os.Interrupt)
	_, _ = p.End()

	benchJSON(t, "append --entries 10 --rounds 3 --window 2 "+strings.Join(w.Flags, " "))
	require.Empty(t, scratchLeft(t, w), "after a good end")
}
