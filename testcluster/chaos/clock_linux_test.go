package chaos

import (
	"encoding/binary"
	"encoding/json"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/dev/testenv"
)

// clockEnv names the file that says how far the clock of a node is ahead: see testdata/movable_clock.go.
const clockEnv = "WPD_TEST_CLOCK"

// TestWeatherClock moves the wall clock of one node by a day, both ways. Nothing
// but package time can tell: the monotonic clock and all timers go on.
func TestWeatherClock(t *testing.T) {
	testenv.FullOnly(t, "faults on real processes, in real time")
	t.Parallel()
	if runtime.GOARCH != "amd64" && runtime.GOARCH != "arm64" {
		t.Skipf("time.Now can be replaced on amd64 and arm64 only: the jump to another one is not known for %s", runtime.GOARCH)
	}
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	cl := newCluster(t, 3, func(cl *cluster) {
		cl.binary = buildWithMovableClock(t)
		cl.env = func(name string) []string {
			require.NoError(t, os.WriteFile(file(name), make([]byte, 8), 0o600))
			return []string{clockEnv + "=" + file(name)}
		}
	})
	cl.runScenario(t, "clocks jump by a day", map[string]int{"clock": 8}, func(sc *scenario) {
		log := sc.log("a")
		writer := sc.writer(log)
		leader := sc.lead(sc.others(writer)[0])
		for _, i := range []int{writer, leader} {
			seen := writer // whose clock is told from the leader's
			for _, days := range []int64{1, 0, -1, 0} {
				moveClock(sc, file(sc.nodes[i].name), days*24*60*60)
				sc.await("the clock to be seen moved", func() bool {
					skew := sc.metric(seen, "wpd_cluster_lease_clock_skew_seconds")
					return math.Abs(math.Abs(skew)-math.Abs(float64(days*24*60*60))) < 60
				})
				sc.fault("clock", 1)
				sc.ackedTo(log, someEntries)
			}
			require.Equal(sc, leader, sc.leader(), "who leads is another one than was meant")
		}
	})
}

// moveClock sets how far a clock is ahead, in seconds.
func moveClock(sc *scenario, file string, ahead int64) {
	sc.Helper()
	f, err := os.OpenFile(file, os.O_WRONLY, 0)
	require.NoError(sc, err)
	_, err = f.Write(binary.NativeEndian.AppendUint64(nil, uint64(ahead)))
	require.NoError(sc, err)
	require.NoError(sc, f.Close())
}

// buildWithMovableClock builds wpd with testdata/movable_clock.go as one more file of its main package.
func buildWithMovableClock(t *testing.T) (binary string) {
	t.Helper()
	source, err := filepath.Abs("testdata/movable_clock.go")
	require.NoError(t, err)
	added, err := filepath.Abs("../../cmd/wpd/movable_clock.go")
	require.NoError(t, err)
	overlay, err := json.Marshal(map[string]any{"Replace": map[string]string{added: source}})
	require.NoError(t, err)
	binary = filepath.Join(t.TempDir(), "wpd")
	require.NoError(t, clitest.Build(binary, "-overlay", clitest.InputFile(t, string(overlay))))
	return binary
}
