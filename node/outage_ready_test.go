package node_test

import (
	"context"
	"testing"
	"time"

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

func TestJournalLogsKeepNodesReadyInAnOutage(t *testing.T) {
	t.Parallel()
	faults := map[string]blobtest.Fault{"refused": {Before: blobtest.ErrFault}, "black hole": {Hang: true}}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c, ctx := testcluster.New(t, 3), t.Context()
				writerOf := func(name string, d wpd.Durability) *wpd.Writer {
					log, err := c.Client().Create(ctx, name, wpd.LogConfig{Durability: d})
					require.NoError(t, err)
					w := openWriter(t, log)
					c.Await("the log's durability", func() bool { // a new cluster may fall back to the bucket at first
						ack, err := w.AppendBatch(ctx, []wpd.Entry{{Data: []byte("x")}})
						require.NoError(t, err)
						return ack.Durability == d
					})
					return w
				}
				toJournal, toBucket := writerOf("journal", wpd.DurabilityJournal), writerOf("bucket", wpd.DurabilityBucket)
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
