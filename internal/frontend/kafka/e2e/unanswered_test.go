package e2e

import (
	"runtime"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
)

// librdkafka sends a request for each partition.
func TestSmallRequestsShareRoundTrips(t *testing.T) {
	const partitions, requests, latency = 64, 1000, 100 * time.Millisecond
	onOneNode(t, partitions, func(c *node.Config) { c.MemoryLimit = 256 << 20 }, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		for p := range int32(partitions) {
			produce(t, conn, p, batchOf("attaches"))
		}
		slow := c.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Delay: latency})
		began := time.Now()
		for i := range int32(requests) {
			require.NoError(t, conn.Send(kafkatest.ProduceRequest("t", i%partitions, batchOf("a"))))
		}
		for i := range requests {
			require.EqualValues(t, 1+i/partitions, kafkatest.Ask[*kmsg.ProduceResponse](conn, nil).Topics[0].Partitions[0].BaseOffset)
		}
		require.Positive(t, slow.Hits())
		require.Less(t, time.Since(began), 3*latency)
	})
}

func liveHeap() float64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}

func TestUnansweredRequestsStayWithinTheBudget(t *testing.T) {
	const clients, requests, budget = 8, 2000, 4 << 20
	registry := prometheus.NewRegistry()
	change := func(c *node.Config) {
		c.Registerer = registry
		c.MemoryLimit = 256 << 20
		c.JournalCopies = 1
	}
	onOneNode(t, 1, change, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		c.CreateTopic("journal", 1, "wpd.durability", "journal")
		toJournal := kafkatest.ProduceRequest("journal", 0, batchOf("a"))
		kafkatest.Ask[*kmsg.ProduceResponse](conn, toJournal)
		produce(t, conn, 0, batchOf("attaches"))
		outage := c.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Hang: true})
		toBucket := kafkatest.ProduceRequest("t", 0, batchOf("a"))
		var flooders []*kafkatest.Conn
		before := liveHeap()
		for range clients {
			flooder := c.Conn(0)
			flooders = append(flooders, flooder)
			for range requests {
				require.NoError(t, flooder.Send(toBucket))
			}
		}
		time.Sleep(time.Second)
		require.InDelta(t, 0.7*budget, metric(t, registry, "wpd_kafka_buffer_bytes", ""), 0.1*budget)
		require.Less(t, liveHeap()-before, 3.0*budget, "with the batches, and what the network holds")

		began := time.Now()
		for range 100 {
			require.NoError(t, conn.Send(toJournal))
		}
		for i := range 100 {
			require.EqualValues(t, 1+i, kafkatest.Ask[*kmsg.ProduceResponse](conn, nil).Topics[0].Partitions[0].BaseOffset)
		}
		require.Len(t, kafkatest.Ask[*kmsg.FetchResponse](conn, kafkatest.FetchRequest("journal", 0, make([]int64, 1000)...)).Topics, 1)
		require.Less(t, time.Since(began), time.Second, "other clients do not wait")

		require.Positive(t, outage.Hits())
		outage.Release()
		outage.Remove()
		var receiving errgroup.Group
		for _, flooder := range flooders {
			receiving.Go(func() error {
				for range requests {
					if _, err := flooder.Receive(); err != nil {
						return err
					}
				}
				return nil
			})
		}
		require.NoError(t, receiving.Wait())
		require.EqualValues(t, 1+clients*requests, conn.Offset("t", 0, -1).Offset)
		c.Await("the memory is free", func() bool { return metric(t, registry, "wpd_kafka_buffer_bytes", "") == 0 })
	})
}
