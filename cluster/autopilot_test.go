package cluster

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
)

// Six nodes are in three zones. The votes spread over them, a dead voter is replaced in its
// zone, and the cluster outlives a zone.
func TestVotersFollowZones(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newTown(t)
		var nodes []*townNode
		for i, zone := range []string{"a", "a", "b", "b", "c", "c"} {
			nodes = append(nodes, w.node(fmt.Sprint("n", i+1), func(c *Config) {
				c.Info.Zone, c.Heartbeat, c.TTL = zone, 3*time.Second, 15*time.Second
				if i < 3 {
					c.Expect = 3
				}
			}))
		}
		w.startAll(nodes[:3]...)
		w.startAll(nodes[3:]...)
		voting := func() (all []*townNode) {
			roles := roles(w.leader(nodes...).m())
			return slices.DeleteFunc(slices.Clone(nodes), func(n *townNode) bool { return roles[n.name] != RoleVoter })
		}
		awaitSpread := func() {
			t.Helper()
			w.eventually(func() bool {
				time.Sleep(time.Second)
				zones := ""
				for _, n := range voting() {
					if zones += n.config.Info.Zone; n.m() == nil {
						return false
					}
				}
				return zones == "abc"
			})
		}
		require.Equal(t, nodes[:3], voting())
		awaitSpread()

		dead := voting()[2]
		dead.close()
		time.Sleep(50 * time.Second)
		require.Contains(t, voting(), dead, "a restart changes nothing")
		awaitSpread()

		nodes[0].close()
		nodes[1].close()
		w.leader(nodes...)
		proposeAt(t, nodes[2], "without-a")
		w.startAll(dead)
		proposeAt(t, dead, "back")
	})
}

// The vote of a removed node goes to its zone at once.
func TestRemovedVoterIsReplacedInItsZone(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newTown(t)
		var nodes []*townNode
		for i := range 6 {
			nodes = append(nodes, w.node(fmt.Sprint("n", i+1), func(c *Config) {
				if c.Info.Zone = "abc"[i%3:][:1]; i < 3 {
					c.Expect = 3
				}
			}))
		}
		w.startAll(nodes[:3]...)
		w.startAll(nodes[3:]...)
		time.Sleep(5 * time.Second)
		require.NoError(t, removeAtLeader(t, w, nodes, w.identity("n3")))
		nodes[2].close()
		w.eventually(func() bool { return len(voterNames(w.leader(nodes...).m())) == 3 })
		require.ElementsMatch(t, []string{"n1", "n2", "n6"}, voterNames(w.leader(nodes...).m()))
	})
}
