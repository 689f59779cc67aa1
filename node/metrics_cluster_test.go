package node_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// meteredCluster has the given limit of logs with metrics.
type meteredCluster struct {
	*testcluster.Cluster
	t          *testing.T
	registries [3]*prometheus.Registry
}

func newMeteredCluster(t *testing.T, nodes, limit int, opts ...testcluster.Option) *meteredCluster {
	c := &meteredCluster{t: t}
	c.Cluster = testcluster.New(t, nodes, append(opts, testcluster.WithConfig(func(i int, conf *node.Config) {
		c.registries[i] = prometheus.NewPedanticRegistry()
		conf.Registerer, conf.LogMetrics = c.registries[i], limit
	}))...)
	return c
}

// values returns a node's metrics by their first label's value.
func (c *meteredCluster) values(i int, prefix string) map[string]float64 {
	families, err := c.registries[i].Gather()
	require.NoError(c.t, err)
	all := map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if key := ""; strings.HasPrefix(f.GetName(), prefix) {
				if len(m.GetLabel()) > 0 {
					key = m.GetLabel()[0].GetValue()
				}
				all[key] = m.GetCounter().GetValue() + m.GetGauge().GetValue()
			}
		}
	}
	return all
}

func (c *meteredCluster) fill(name string, entries int, config wpd.LogConfig) *wpd.Log {
	log, err := c.Client().Create(c.t.Context(), name, config)
	require.NoError(c.t, err)
	c.appendTo(log, entries)
	return log
}

func (c *meteredCluster) appendTo(log *wpd.Log, entries int) {
	w, err := log.Writer(c.t.Context())
	require.NoError(c.t, err)
	for range entries {
		_, err := w.Append(c.t.Context(), []byte("x"))
		require.NoError(c.t, err)
	}
	require.NoError(c.t, w.Close())
}

func TestLogMetrics(t *testing.T) {
	const tail = "wpd_log_tail_lsn"
	run := func(name string, f func(*testing.T)) { t.Run(name, func(t *testing.T) { bubble.Test(t, f) }) }
	run("off", func(t *testing.T) {
		c := newMeteredCluster(t, 1, 0)
		c.fill("a", 1, wpd.LogConfig{})
		require.Empty(t, c.values(0, "wpd_log_"))
		require.ErrorContains(t, node.Config{Bucket: "mem://", LogMetrics: 10_001}.Validate(), "want 0 to 10000")
	})
	run("limit and deletion", func(t *testing.T) {
		c := newMeteredCluster(t, 1, 2)
		c.fill("a", 1, wpd.LogConfig{})
		c.fill("b", 2, wpd.LogConfig{})
		_, err := c.fill("c", 3, wpd.LogConfig{}).SetCursor(t.Context(), "in-an-internal-log", wpd.Earliest)
		require.NoError(t, err)
		require.Equal(t, map[string]float64{"b": 3, "c": 4}, c.values(0, tail))
		require.Equal(t, map[string]float64{"b": 2, "c": 3}, c.values(0, "wpd_log_appended_entries_total"))
		bytes := c.values(0, "wpd_log_appended_bytes_total")
		require.Positive(t, bytes["b"])
		require.Equal(t, bytes["b"]/2, bytes["c"]/3)
		require.Equal(t, map[string]float64{"": 1}, c.values(0, "wpd_log_omitted"))

		require.NoError(t, c.Client().Delete(t.Context(), "c"))
		require.Equal(t, map[string]float64{"a": 2, "b": 3}, c.values(0, tail))
		c.fill("c", 2, wpd.LogConfig{})
		require.Equal(t, map[string]float64{"b": 3, "c": 3}, c.values(0, tail))
	})
	run("a move, with tokens", func(t *testing.T) {
		c := newMeteredCluster(t, 3, 2, testcluster.WithSecurity())
		log := c.fill("secret", 1, wpd.LogConfig{})
		label, first := fmt.Sprint("@", uint64(log.ID())), c.Writer("secret")
		require.Equal(t, map[string]float64{label: 2}, c.values(first, tail))
		require.NoError(t, c.Node(first).Node().DrainNode(t.Context(), c.Node(first).Name, func(uint64) error { return nil }))
		c.appendTo(log, 1)
		require.Empty(t, c.values(first, tail))
		require.Equal(t, map[string]float64{label: 3}, c.values(c.Writer("secret"), tail))
	})
}

func TestMetricsOfFailedJournalsAndWaitingSeals(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const failing, sealing = "wpd_wal_journal_failing_members", "wpd_cluster_sealing_chains"
		c := newMeteredCluster(t, 3, 0)
		log := c.fill("a", 1, wpd.LogConfig{Durability: wpd.DurabilityJournal})
		writer := c.Writer("a")
		// A node that has just started may not know yet that its peers are up.
		c.Await("a journal chain", func() bool {
			w, err := log.Writer(t.Context())
			require.NoError(t, err)
			p := w.AppendAsync(t.Context(), wpd.Entry{Data: []byte("x")})
			require.NoError(t, w.Close())
			return p.Durability() == wpd.DurabilityJournal
		})
		require.Equal(t, map[string]float64{"": 0}, c.values(writer, failing))
		require.Equal(t, map[string]float64{"": 0}, c.values(writer, sealing))

		w, err := log.Writer(t.Context())
		require.NoError(t, err)
		c.Kill((writer + 1) % 3)
		_, err = w.Append(t.Context(), []byte("x"))
		require.NoError(t, err)
		c.Partition(c.Names(writer, (writer+2)%3), []string{testcluster.StoreHost})
		c.Await("a failing journal", func() bool { return c.values(writer, failing)[""] == 1 })
		c.Await("a chain that waits for the bucket", func() bool { return c.values(writer, sealing)[""] > 0 })
		c.Heal()
		c.Await("its seal", func() bool { return c.values(writer, sealing)[""] == 0 })
		require.NoError(t, w.Close())
	})
}

func TestPlannedEndIsNoLeaseTimeout(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const lapses, timeouts = "wpd_cluster_lease_lapses_total", "wpd_cluster_lease_timeouts_total"
		c := newMeteredCluster(t, 3, 0)
		c.fill("a", 1, wpd.LogConfig{Dedicated: true})
		writer := c.Writer("a")
		require.NoError(t, c.Client().Delete(t.Context(), "a"))
		c.Await("the end of the log's chain", func() bool { return c.values(writer, lapses)[""] > 0 })
		require.Equal(t, map[string]float64{"": 0}, c.values(writer, timeouts))

		c.Partition(c.Names(writer), c.Names((writer+1)%3, (writer+2)%3))
		c.Await("a timeout", func() bool { return c.values(writer, timeouts)[""] > 0 })
		c.Heal()
	})
}
