package e2e

import (
	"bytes"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
)

func TestBacklogLocksNoClientOut(t *testing.T) {
	const partitions = 40
	registry := prometheus.NewRegistry()
	change := func(c *node.Config) {
		c.Registerer = registry
		c.MemoryLimit = 256 << 20
		c.Log.BufferBytes = 24 << 20
		c.JournalCopies = 1
	}
	onOneNode(t, partitions, change, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		c.CreateTopic("journal", 1, "wpd.durability", "journal")
		toJournal := func() {
			_, err := conn.Produce("journal", 0, batchOf(strings.Repeat("x", 500_000)))
			require.NoError(t, err)
		}
		toJournal()
		kafkatest.Ask[*kmsg.ProduceResponse](conn, kafkatest.ProduceRequest("t", 0, slices.Repeat([][]byte{batchOf("attaches")}, partitions)...))

		outage := c.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Hang: true})
		var bulk []*kafkatest.Conn
		var sending sync.WaitGroup
		send := func(clients, batchBytes int) {
			request := kafkatest.ProduceRequest("t", 0, slices.Repeat([][]byte{batchOf(strings.Repeat("x", batchBytes))}, partitions)...)
			request.TimeoutMillis = 10_000
			frame := kafkatest.Frame(request, 0)
			for range clients {
				client := c.Conn(0)
				bulk = append(bulk, client)
				sending.Go(func() { _, _ = client.Write(frame) }) // the close below ends it
			}
			time.Sleep(time.Second)
		}
		send(8, 1_000_000)
		send(60, 6000) // the close comes behind all batches of these requests
		require.Positive(t, outage.Hits())
		require.Greater(t, metric(t, registry, "wpd_kafka_buffer_bytes", ""), 2.5e6, "the backlog waits in the front end")

		began := time.Now()
		toJournal()
		require.Less(t, time.Since(began), 100*time.Millisecond)

		for _, client := range bulk {
			require.NoError(t, client.Close())
		}
		sending.Wait()
		time.Sleep(25 * time.Second)
		require.EqualValues(t, 1, metric(t, registry, "wpd_kafka_connections", ""))
		require.Zero(t, metric(t, registry, "wpd_kafka_buffer_bytes", ""))
		outage.Release()
		outage.Remove()
	})
}

// The first batch of a partition waits in the router's queue. If the link is full by then, the later ones pile up behind it.
func TestBacklogOnASlowLinkIsStored(t *testing.T) {
	const clients, requests, rate = 9, 15, 3_000_000
	slowLink := testcluster.WithNodeStore(func(_ int, raw blobstore.Raw, o *blobstore.Options) blobstore.Raw {
		*o = blobstore.Options{}
		return cloudmodel.NewLink(raw, cloudmodel.LinkShape{Up: rate, Queue: 100 * time.Millisecond}, 1)
	})
	onOneNode(t, 1, func(c *node.Config) { c.MemoryLimit = 256 << 20 }, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		c.CreateTopic("bulk", 2)
		quiet := batchOf(strings.Repeat("x", 20_000))
		produce(t, conn, 0, quiet)

		batch := batchOf(strings.Repeat("x", 400_000))
		began := time.Now()
		var producers errgroup.Group
		for i := range clients {
			request := kafkatest.ProduceRequest("bulk", int32(min(i/3, 1)), batch)
			request.TimeoutMillis = 60_000
			client := c.Conn(0)
			time.Sleep(200 * time.Millisecond)
			producers.Go(func() error {
				for range requests {
					if err := client.Send(request); err != nil {
						return err
					}
				}
				for range requests {
					response, err := client.Receive()
					if err != nil {
						return err
					}
					out := response.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
					if out.ErrorCode != 0 {
						return kafkatest.ErrorOf(out.ErrorCode, out.ErrorMessage)
					}
				}
				return nil
			})
		}
		time.Sleep(11 * time.Second) // until the node knows the rate
		sent := time.Now()
		produce(t, conn, 0, quiet)
		require.Less(t, time.Since(sent), time.Second)
		require.NoError(t, producers.Wait())
		require.Greater(t, time.Since(began), 15*time.Second, "the link has held them back")
	}, slowLink)
}

func TestCloseIsNoticedBehindUnreadRequests(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux reports such a close")
	}
	registry := prometheus.NewRegistry()
	config := node.Config{Bucket: "mem://", Registerer: registry}
	config.Kafka.Listen = "127.0.0.1:0"
	n, err := node.Open(t.Context(), config)
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Close()) }()
	connections := func(want float64) {
		require.Eventually(t, func() bool { return metric(t, registry, "wpd_kafka_connections", "") == want }, 30*time.Second, 10*time.Millisecond)
	}

	socket, err := net.Dial("tcp", n.KafkaAddr().String())
	require.NoError(t, err)
	conn := &kafkatest.Conn{Conn: socket}
	_, err = conn.Do(&kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: 60_000, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "t", NumPartitions: 1, ReplicationFactor: 1}}})
	require.NoError(t, err)
	_, err = conn.Do(kafkatest.ProduceRequest("t", 0, batchOf("a")))
	require.NoError(t, err)
	connections(1)

	poll := kafkatest.FetchRequest("t", 0, 1)
	poll.MinBytes = 1000
	poll.MaxWaitMillis = 300_000
	_, err = socket.Write(bytes.Repeat(kafkatest.Frame(poll, 0), 10))
	require.NoError(t, err)
	require.NoError(t, socket.Close())
	connections(0)
}
