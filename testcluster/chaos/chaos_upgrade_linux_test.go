package chaos

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/dev/compat"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/testcluster/kafkaload"
)

// TestUpgradeFromLatestRelease upgrades a cluster of the latest release node by node, and then raises its
// feature level if there is a higher one, while all clients of TestChaos run.
// Each version also takes over from a killed node of the other.
func TestUpgradeFromLatestRelease(t *testing.T) {
	testenv.FullOnly(t, "builds the released binary, and restarts real processes")
	releases := compat.Releases()
	latest := releases[len(releases)-1]
	released := latest.Binary(t)
	levelRises := latest.Level(t) < fsm.FeatureLevel
	present := clitest.Built(t)
	c := newChaos(t, func(cl *cluster) {
		cl.binary = released
		cl.begin = nil // no disk hangs, so syncs need not pass the gate
	})
	first := &clitest.World{T: t, Flags: []string{"--addr", c.nodes[0].grpc}}

	c.underLoad(func(kafka *kafkaload.Running) {
		kill := func(i int) { c.kill(i) }
		restart := func(i int, end func(int), binary string) {
			end(i)
			c.awaitProgress(kafka)
			c.binary = binary
			c.start(i)
			c.whole()
			require.Equal(c, binary == released, c.running(i) == released)
			c.lead(i)
			c.awaitProgress(kafka)
		}
		c.awaitProgress(kafka)
		restart(0, c.stop, present)
		restart(0, kill, released) // the way back
		restart(0, c.stop, present)
		restart(1, kill, present)
		if levelRises {
			require.Contains(c, first.Fails(exit.Conflict, "cluster", "upgrade"), c.nodes[2].name)
		}
		restart(2, c.stop, present)

		var result map[string]any
		require.NoError(c, json.Unmarshal([]byte(first.OK("cluster", "upgrade", "-o", "json")), &result))
		require.EqualValues(c, fsm.FeatureLevel, result["feature_level"])
		c.awaitProgress(kafka)
		first.OK("gc", "run", "--wait", "--keep-trash")
		restart(0, kill, present)
		if !levelRises {
			restart(0, kill, released) // the way back stays open
			return
		}

		c.binary = released
		late := c.add()
		require.Contains(c, c.refuses(late), "the cluster's feature level is above")
		require.EqualValues(c, 3, c.metric(c.leader(), "wpd_cluster_members"))
		c.nodes = c.nodes[:late]
		c.binary = present
	})
	c.audit()
}

// awaitProgress waits until each kind of client has been served.
func (c *chaos) awaitProgress(kafka *kafkaload.Running) {
	c.Helper()
	for _, what := range []string{kafkaload.Produced, kafkaload.Consumed, kafkaload.Commits, kafkaload.TxnCommitted} {
		before := kafka.Count(what)
		c.await("more "+what, func() bool {
			c.areWell()
			return kafka.Count(what) > before
		})
	}
	for log := range c.ledgers {
		c.ackedTo(log, 20)
	}
}
