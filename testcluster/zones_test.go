package testcluster

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// The status and a metric say that one zone holds a majority, until a node in a third zone has a vote.
func TestZoneMajorityIsReported(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newMeters(4)
		c := New(t, 3, WithConfig(func(i int, c *node.Config) {
			m.config(i, c)
			c.Cluster.Zone = []string{"a", "a", "b", "c"}[i]
		}))
		reports := func(zone string, zones uint32, metric float64) func() bool {
			return func() bool {
				s, err := c.Node(2).Node().Cluster(t.Context())
				require.NoError(t, err)
				return s.GetVoters() == 3 && s.GetMajorityZone() == zone && s.GetZones() == zones && m.sum(t, 2, "wpd_cluster_zone_majority") == metric
			}
		}
		c.Await("zone a to be reported", reports("a", 2, 1))
		c.Add()
		c.Await("the votes to spread", reports("", 3, 0))
	})
}
