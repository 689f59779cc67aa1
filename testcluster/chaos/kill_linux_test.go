package chaos

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// TestWeather is what can happen to a cluster of real processes under load: one
// scenario after the other, each with an audit of its own. TestChaos has more of
// them, at any time.
func TestWeather(t *testing.T) {
	testenv.FullOnly(t, "faults on real processes, in real time")
	t.Parallel()
	cl := newCluster(t, 3, nil)
	cl.runScenario(t, "kill writer and leader", map[string]int{"kill": 5}, func(sc *scenario) {
		log := sc.log("a")
		sc.killAndGoOn(log, sc.writer(log))
		writer := sc.writer(log)
		sc.killAndGoOn(log, sc.lead(writer))
		writer = sc.writer(log)
		sc.killAndGoOn(sc.log("b"), sc.lead(sc.others(writer)[0]))
		writer = sc.writer(log)
		leader := sc.lead(sc.others(writer)[0])
		sc.kill(writer, leader)
		sc.fault("kill", 2)
		sc.start(writer, leader)
		sc.ackedTo(log, someEntries)
	})
	cl.runScenario(t, "rolling restart", map[string]int{"restart": 3}, func(sc *scenario) {
		for _, i := range sc.up() {
			before := sc.member(i).GetBoot()
			sc.stop(i)
			sc.acked(someEntries)
			sc.start(i)
			sc.whole()
			require.Greater(sc, sc.member(i).GetBoot(), before)
			sc.fault("restart", 1)
		}
	})
	cl.runScenario(t, "a node is restored from an old copy and then wiped", map[string]int{"old copy": 1, "wipe": 1}, func(sc *scenario) {
		i := sc.writer(sc.log("a"))
		x, old := sc.nodes[i], sc.TempDir()
		before := sc.member(i).GetIdentity()
		sc.stop(i)
		require.NoError(sc, os.CopyFS(old, os.DirFS(x.dir)))
		sc.start(i)
		sc.whole()
		sc.acked(someEntries)
		sc.kill(i)
		require.NoError(sc, os.RemoveAll(x.dir))
		require.NoError(sc, os.CopyFS(x.dir, os.DirFS(old)))
		require.Contains(sc, sc.refuses(i), "was copied, or restored from an older copy")
		sc.fault("old copy", 1)
		require.NoError(sc, os.RemoveAll(x.dir)) // this also removes the node's identity
		sc.start(i)
		sc.whole()
		require.NotEqual(sc, before, sc.member(i).GetIdentity())
		sc.fault("wipe", 1)
	})
	cl.runScenario(t, "two more and one less", map[string]int{"join": 2, "removal": 1}, func(sc *scenario) {
		for range 2 {
			i := sc.add()
			sc.start(i)
			sc.whole()
			sc.fault("join", 1)
			sc.acked(someEntries)
		}
		sc.voters(3)
		gone := sc.writer(sc.log("a"))
		sc.stop(gone)
		sc.remove(gone)
		require.Contains(sc, sc.refuses(gone), "was removed from the cluster")
		sc.fault("removal", 1)
		sc.awaitOther(sc.log("a"), gone)
		sc.ackedTo(sc.log("a"), someEntries)
	})
}

// killAndGoOn kills a node: a log goes on without it, and with it again.
func (sc *scenario) killAndGoOn(log string, i int) {
	sc.Helper()
	sc.kill(i)
	sc.fault("kill", 1)
	sc.awaitOther(log, i)
	sc.ackedTo(log, someEntries)
	sc.start(i)
	sc.whole()
}

// member is a node as the cluster sees it.
func (sc *scenario) member(i int) (m *adminv1.Node) {
	sc.Helper()
	sc.await("a member of that name", func() bool {
		for _, n := range sc.members() {
			if n.GetNodeId() == sc.nodes[i].name {
				m = n
			}
		}
		return m != nil
	})
	return m
}
