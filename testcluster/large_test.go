package testcluster

import (
	"cmp"
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/node"
)

var nodesFlag = flag.Int("nodes", 0, "the size of the clusters of TestZoneFallsSilentAndReturns, by default 6, and of TestLargeCluster, which needs it")

// inThreeZones spreads the nodes over three zones. The zone of node i is that of node i%3, which votes.
func inThreeZones(i int, c *node.Config) {
	c.Cluster.Zone = fmt.Sprint("zone-", i%3)
}

// loseZone makes the follower's zone fall silent, kills it, and starts it again. It returns the longest pause in
// appends after the silence, and that from the start until each of its nodes writes a log again.
func (x *steady) loseZone() (silence, comeback time.Duration) {
	x.Helper()
	zone := slices.DeleteFunc(x.All(), func(i int) bool { return i%3 != follower })
	began := time.Now()
	x.Pause(zone...)
	time.Sleep(time.Second)
	silence = x.longestPause(began)

	x.Kill(zone...)
	time.Sleep(time.Second)
	began = time.Now()
	x.Start(zone...)
	x.AwaitReady()
	x.Await("the zone to get logs again", func() bool {
		return !slices.ContainsFunc(zone, func(i int) bool { return x.logsOf(i, bystander) == 0 })
	})
	comeback = x.longestPause(began)
	x.Logf("%d of %d nodes: the longest pause is %v when they fall silent, and %v when they return; all write logs after %v",
		len(zone), len(x.All()), silence, comeback, time.Since(began))
	return silence, comeback
}

// A third of the nodes fall silent, and return after a kill. The step "verdicts" of .ci/full has 24 nodes.
func TestZoneFallsSilentAndReturns(t *testing.T) {
	t.Parallel()
	const trials = 3
	var silences, comebacks []time.Duration
	for trial := range uint64(trials) {
		setup := steadySetup{nodes: cmp.Or(*nodesFlag, 6), seed: trial, pause: 250 * time.Millisecond, config: inThreeZones}
		inSteady(t, setup, func(x *steady) {
			silence, comeback := x.loseZone()
			silences = append(silences, silence)
			comebacks = append(comebacks, comeback)
			x.checkLedger()
		})
	}
	require.Len(t, silences, trials)
	slices.Sort(silences)
	slices.Sort(comebacks)
	require.LessOrEqual(t, silences[trials/2], 4*time.Second, "the median")
	require.LessOrEqual(t, comebacks[trials/2], 1500*time.Millisecond, "the median")
}

// TestLargeCluster measures the figures of docs/internals/performance.md#a-hundred-nodes.
func TestLargeCluster(t *testing.T) {
	if *nodesFlag == 0 {
		t.Skip("takes minutes: runs with -nodes 100")
	}
	inSteady(t, steadySetup{nodes: *nodesFlag, pause: 500 * time.Millisecond, config: inThreeZones}, func(x *steady) {
		x.logTraffic(3 * time.Second)
		require.Zero(x, x.total(takeoversTotal))
		x.loseZone()
		require.Equal(x, firstLeader, x.Leader())
		x.checkLedger()
	})
}

// logTraffic logs what the leader, another voter and a node without a vote exchange with the other nodes.
func (x *steady) logTraffic(span time.Duration) {
	const answersTotal = "wpd_cluster_lease_answers_total"
	withPeers := func(i int) (all Counts) {
		name := x.Node(i).Name
		return x.Net.Around(name).Since(x.Net.Between(name, StoreHost)).Since(x.Net.Between(name, ClientHost))
	}
	nodes := []int{firstLeader, follower, len(x.All()) - 1}
	var before []Counts
	for _, i := range nodes {
		before = append(before, withPeers(i))
	}
	answers := x.total(answersTotal)
	time.Sleep(span)
	x.Logf("the leader answers %.0f renewals a second", float64(x.total(answersTotal)-answers)/span.Seconds())
	for k, i := range nodes {
		bytes := withPeers(i).Since(before[k]).Bytes
		x.Logf("%s: %.0f bytes a second, %d connections", x.Node(i).Name, float64(bytes)/span.Seconds(), x.openConnections(i))
	}
}

func (x *steady) openConnections(i int) (n int) {
	name := x.Node(i).Name
	x.Net.mu.Lock()
	defer x.Net.mu.Unlock()
	for c := range x.Net.cables {
		if c.ends[0].host.name == name || c.ends[1].host.name == name {
			n++
		}
	}
	return n
}
