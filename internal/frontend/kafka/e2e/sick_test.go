package e2e

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// coordinatorHost returns the name of the node that coordinates the group "g"; empty: there is none for now.
func coordinatorHost(conn *kafkatest.Conn) string {
	return kafkatest.Ask[*kmsg.FindCoordinatorResponse](conn, &kmsg.FindCoordinatorRequest{CoordinatorKey: "g"}).Host
}

// leadsAny reports whether Metadata names a node as the leader of a partition of the topic "t".
func leadsAny(conn *kafkatest.Conn, node string) bool {
	m := metadata(conn, "t")
	i := slices.IndexFunc(m.Brokers, func(b kmsg.MetadataResponseBroker) bool { return b.Host == node })
	return i >= 0 && slices.ContainsFunc(m.Topics[0].Partitions, func(p kmsg.MetadataResponseTopicPartition) bool {
		return p.Leader == m.Brokers[i].NodeID
	})
}

// The sick node coordinates a group and writes partition 0. The other partitions have no writer.
func TestClientsLeaveSickNode(t *testing.T) {
	t.Parallel()
	faults := map[string]func(t *testing.T, c *kafkatest.Cluster, sick, well int) (mend func()){
		"silent": func(_ *testing.T, c *kafkatest.Cluster, sick, _ int) func() {
			c.Pause(sick)
			return func() { c.Resume(sick) }
		},
		"bucket": func(_ *testing.T, c *kafkatest.Cluster, sick, _ int) func() {
			c.Cut(testcluster.Stalled, c.Node(sick).Name, testcluster.StoreHost)
			return c.Heal
		},
		"disk": func(t *testing.T, c *kafkatest.Cluster, sick, well int) func() {
			mended := make(chan struct{})
			c.Node(sick).Disk.Next(func(write func() error) error {
				<-mended
				return write()
			})
			require.Zero(t, c.Conn(well).CreateTopic("other", 1).ErrorCode)
			return func() { close(mended) }
		},
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				balancing := jobs.Held(jobs.Balance) // it could move the coordinator before a member has joined
				c := kafkatest.Start(t, 3, func(c *node.Config) { c.Jobs = balancing })
				c.CreateTopic("t", 6)
				sick := slices.Index(c.Names(c.All()...), coordinatorHost(c.Conn(0)))
				well, sickName := (sick+1)%3, c.Node(sick).Name
				c.Await("another leader", func() bool {
					leader, err := c.Node(well).Node().TransferLeader(t.Context(), c.Node(well).Name)
					return err == nil && leader == c.Node(well).Name
				})
				time.Sleep(3 * time.Second) // the new leader has heard of all nodes
				producer, consumer, conn := c.Conn(sick), c.Conn(sick), c.Conn(well)
				requireStored(t, c, producer, sequenced(0, "a"), 0)
				fetch := kafkatest.FetchRequest("t", 0, 1)
				fetch.MaxWaitMillis = 25_000
				fetch.MinBytes = 1 << 10
				require.NoError(t, consumer.Send(fetch))

				mend := sync.OnceFunc(fault(t, c, sick, well))
				defer mend()
				began := time.Now()
				require.NoError(t, producer.Send(kafkatest.ProduceRequest("t", 0, sequenced(1, "b"))))
				if name != "silent" {
					// An answer and a disconnect both make a client ask for the metadata.
					_, _ = producer.Receive()
					_, _ = consumer.Receive()
					t.Logf("the waiting requests ended after %v", time.Since(began))
				}
				c.Await("other leaders", func() bool { return !leadsAny(conn, sickName) })
				c.Await("another coordinator", func() bool { return !slices.Contains([]string{"", sickName}, coordinatorHost(conn)) })
				requireStored(t, c, conn, sequenced(1, "b"), 1)
				t.Logf("stored after %v", time.Since(began))
				require.Less(t, time.Since(began), 10*time.Second)
				joinClassic(t, c.Conn(slices.Index(c.Names(c.All()...), coordinatorHost(conn))))
				require.Equal(t, []string{"a", "b"}, valuesOf(t, conn.Fetch("t", 0, 0)))

				balancing.Release()
				mend()
				time.Sleep(2 * time.Second) // it has an open chain again, but is still sick
				require.False(t, leadsAny(conn, sickName))
				c.Await("its return", func() bool { return leadsAny(conn, sickName) })
			})
		})
	}
}
