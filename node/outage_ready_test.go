package node_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func outageAt(t *testing.T, c *testcluster.Cluster, i int) *adminv1.Outage {
	s, err := c.Node(i).Node().Status(t.Context())
	require.NoError(t, err)
	return s.GetOutage()
}

// writerWithDurability creates a log, and returns its Writer once appends have that durability.
func writerWithDurability(t *testing.T, c *testcluster.Cluster, name string, d wpd.Durability) *wpd.Writer {
	log, err := c.Client().Create(t.Context(), name, wpd.LogConfig{Durability: d})
	require.NoError(t, err)
	w := openWriter(t, log)
	c.Await("the log's durability", func() bool { // a new cluster may fall back to the bucket at first
		ack, err := w.AppendBatch(t.Context(), []wpd.Entry{{Data: []byte("x")}})
		require.NoError(t, err)
		return ack.Durability == d
	})
	return w
}

func TestJournalLogsKeepNodesReadyInAnOutage(t *testing.T) {
	t.Parallel()
	faults := map[string]blobtest.Fault{"refused": {Before: blobtest.ErrFault}, "black hole": {Hang: true}}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c, ctx := testcluster.New(t, 3), t.Context()
				toJournal := writerWithDurability(t, c, "journal", wpd.DurabilityJournal)
				toBucket := writerWithDurability(t, c, "bucket", wpd.DurabilityBucket)
				began := time.Now()
				var rules []*blobtest.Rule
				for _, i := range c.All() {
					rules = append(rules, c.Node(i).Faults.Add(fault))
				}
				waiting := toBucket.AppendAsync(ctx, wpd.Entry{Data: []byte("x")})
				for time.Since(began) < 30*time.Second {
					time.Sleep(time.Second)
					probing, cancel := context.WithTimeout(ctx, 2*time.Second) // as a load balancer does
					require.NoError(t, c.Node(c.Writer("bucket")).Node().Ready(probing), "after %v", time.Since(began))
					cancel()
				}
				require.ErrorContains(t, c.Node(c.Writer("bucket")).Node().Logs().Ready(), "appends have been waiting")
				for _, i := range c.All() {
					require.NoError(t, c.Node(i).Node().Ready(ctx))
					outage := outageAt(t, c, i)
					require.NotEmpty(t, outage.GetCause())
					require.WithinRange(t, time.UnixMicro(outage.GetSinceMicros()), began.Add(-time.Millisecond), began.Add(4*time.Second))
				}
				_, err := toJournal.Append(ctx, []byte("x"))
				require.NoError(t, err)

				for _, rule := range rules {
					rule.Release()
					rule.Remove()
				}
				_, err = waiting.Wait(ctx)
				require.NoError(t, err)
				for _, i := range c.All() {
					c.Await("the end of the outage", func() bool { return outageAt(t, c, i) == nil })
				}

				require.NoError(t, c.Client().Delete(ctx, "journal"))
				c.Node(0).Faults.Add(fault)
				c.Await("a node without journal logs to need its bucket", func() bool { return c.Node(0).Node().Ready(ctx) != nil })
			})
		})
	}
}

// A node cannot open its next chain before the bucket is back. It still serves journal logs.
func TestNodeWithoutAChainIsReadyInAnOutage(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c, ctx := testcluster.New(t, 3), t.Context()
		writerWithDurability(t, c, "journal", wpd.DurabilityJournal)
		paused := (c.Writer("journal") + 1) % 3
		other := c.Node(paused)
		for _, i := range c.All() {
			c.Node(i).Faults.Add(blobtest.Fault{Before: blobtest.ErrFault})
		}
		c.Pause(paused)
		time.Sleep(30 * time.Second) // its lease lapses, which ends its chain
		c.Resume(paused)
		time.Sleep(30 * time.Second)

		require.ErrorContains(t, other.Node().Logs().Ready(), "no chain to write to")
		require.NoError(t, other.Node().Ready(ctx))
		log, err := other.Client().Log(ctx, "journal")
		require.NoError(t, err)
		_, err = openWriter(t, log).Append(ctx, []byte("x"))
		require.NoError(t, err)

		require.NoError(t, c.Client().Delete(ctx, "journal"))
		c.Await("a node without journal logs to need a chain", func() bool { return other.Node().Ready(ctx) != nil })
	})
}

func TestConcurrentProbesShareOneCheckOfTheBucket(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n := testcluster.New(t, 1).Node(0)
		time.Sleep(time.Minute) // no earlier result is recent
		n.Faults.Add(blobtest.Fault{Hang: true})
		began := time.Now()
		var probes sync.WaitGroup
		for range 3 {
			probes.Go(func() { assert.ErrorContains(t, n.Node().Ready(t.Context()), "bucket: ") })
		}
		probes.Wait()
		require.Less(t, time.Since(began), 4*time.Second, "one check takes three seconds")
	})
}
