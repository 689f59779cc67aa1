package chaos

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/dev/compat"
)

// BenchmarkBusyCores counts the takeovers in a cluster of four nodes that has no fault, and shares
// its cores with two busy loops. It runs for as long as -benchtime says.
func BenchmarkBusyCores(b *testing.B) {
	t := newTrial(b, 4, nil)
	t.startLoad()
	takeovers := func() (sum float64) {
		for _, i := range t.all() {
			sum += t.metric(i, "wpd_cluster_lease_takeovers_total")
		}
		return sum
	}
	before := takeovers()
	for range 2 {
		loop := exec.Command("sh", "-c", "while :; do :; done")
		loop.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		require.NoError(b, loop.Start())
		b.Cleanup(func() {
			require.NoError(b, loop.Process.Kill())
			require.Error(b, loop.Wait(), "the busy loop ended by itself")
		})
	}
	leader := t.leader()
	elections := 0
	for b.Loop() {
		time.Sleep(time.Second)
		if next := t.leader(); next != leader {
			leader = next
			elections++
		}
	}
	longest, _ := t.untilQuick(time.Now())
	r := make(rounds)
	r.add("takeovers", takeovers()-before)
	r.add("leader-changes", float64(elections))
	r.add(longestAppend, longest.Seconds())
	r.report(b)
	t.finish()
}

const (
	// releaseEnv names a binary that BenchmarkIdle compares with, instead of the latest release.
	releaseEnv = "WPD_TEST_RELEASE"
	// idleRound is how long a round of BenchmarkIdle takes.
	idleRound = time.Minute
)

// BenchmarkIdle compares the CPU time and the bucket requests of idle nodes with those of the
// latest release. Two clusters of three nodes run side by side, with a log at each node.
func BenchmarkIdle(b *testing.B) {
	binary := os.Getenv(releaseEnv)
	if binary == "" {
		releases := compat.Releases()
		binary = releases[len(releases)-1].Binary(b)
	}
	present := newTrial(b, 3, nil)
	release := newTrial(b, 3, func(cl *cluster) { cl.binary = binary })
	for _, t := range []*trial{present, release} {
		for _, log := range t.logs {
			require.NoError(b, appendOnce(b.Context(), log))
		}
		require.NoError(b, t.client.Close())
	}
	time.Sleep(idleRound / 4) // until the work that follows a start is done

	r := make(rounds)
	requests := make(map[*trial]int)
	for b.Loop() {
		presentCost, releaseCost := present.meter(), release.meter()
		time.Sleep(idleRound)
		presentCPU, presentRequests := presentCost()
		releaseCPU, releaseRequests := releaseCost()
		r.add("%cpu/node", 100*presentCPU.Seconds()/idleRound.Seconds()/float64(len(present.nodes)))
		r.add("cpu÷release", presentCPU.Seconds()/releaseCPU.Seconds())
		requests[present] += presentRequests
		requests[release] += releaseRequests
	}
	// These are sums, because most rounds may have no request.
	r.add("requests", float64(requests[present]))
	r.add("requests-of-release", float64(requests[release]))
	r.report(b)
}

// meter returns a function that tells what all nodes have used since.
func (t *trial) meter() func() (cpu time.Duration, requests int) {
	cpuBefore, requestsBefore := t.used()
	return func() (time.Duration, int) {
		cpu, requests := t.used()
		return cpu - cpuBefore, requests - requestsBefore
	}
}

// used returns the CPU time and the bucket requests of all nodes since their start.
func (t *trial) used() (cpu time.Duration, requests int) {
	for i, x := range t.nodes {
		requests += t.store.ways[i].Reached()
		// The process's own file counts in ticks of 10 ms, which is too coarse for an idle node.
		threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", x.life.cmd.Process.Pid))
		require.NoError(t.t, err)
		require.NotEmpty(t.t, threads, "the kernel has no scheduler statistics")
		for _, thread := range threads {
			text, err := os.ReadFile(thread)
			require.NoError(t.t, err)
			var ran time.Duration
			_, err = fmt.Sscan(string(text), &ran)
			require.NoError(t.t, err)
			cpu += ran
		}
	}
	return cpu, requests
}
