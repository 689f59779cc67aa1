package e2e

import (
	"bytes"
	"encoding/binary"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

// metric sums the series of a name, or only those whose first label has the given value.
func metric(t *testing.T, r *prometheus.Registry, name, label string) (sum float64) {
	families, err := r.Gather()
	require.NoError(t, err)
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if f.GetName() == name && (label == "" || m.GetLabel()[0].GetValue() == label) {
				sum += m.GetCounter().GetValue() + m.GetGauge().GetValue()
			}
		}
	}
	return sum
}

func allocated() uint64 {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.TotalAlloc
}

func withSize(frame []byte, size int) []byte {
	binary.BigEndian.PutUint32(frame, uint32(size))
	return frame
}

func TestMalformedRequests(t *testing.T) {
	registry := prometheus.NewRegistry()
	onOneNode(t, 1, func(c *node.Config) { c.Registerer = registry }, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		// A Fetch that claims as many topics as it has bytes left, and is then cut off by one long name.
		falseCount := kafkatest.Frame(&kmsg.FetchRequest{Version: 4}, 0)
		binary.BigEndian.PutUint32(falseCount[len(falseCount)-4:], 90_000)
		falseCount = append(falseCount, bytes.Repeat([]byte{0x7f}, 90_000)...)
		falseBatch := kafkatest.Frame(kafkatest.ProduceRequest("t", 0, batchOf("a")), 0)
		frames := map[string][]byte{
			"HTTP":            []byte("GET / HTTP/1.1\r\n\r\n"),
			"TLS":             {0x16, 3, 1, 2, 0},
			"negative size":   {0xff, 0xff, 0xff, 0xff},
			"large Metadata":  withSize(kafkatest.Frame(&kmsg.MetadataRequest{}, 0), 5<<20),
			"large SASL":      withSize(kafkatest.Frame(&kmsg.SASLAuthenticateRequest{}, 0), 1<<20),
			"large Produce":   withSize(kafkatest.Frame(&kmsg.ProduceRequest{}, 0), 101<<20),
			"unknown API":     kafkatest.Frame(&kmsg.VoteRequest{}, 0),
			"unknown version": kafkatest.Frame(&kmsg.FetchRequest{Version: 19}, 0),
			"false count":     withSize(falseCount, len(falseCount)-4),
			"false length":    withSize(falseBatch, len(falseBatch)-20),
			"many elements":   kafkatest.Frame(&kmsg.MetadataRequest{Version: 1, Topics: make([]kmsg.MetadataRequestTopic, 100_001)}, 0),
		}
		for name, frame := range frames {
			bad, began, before := c.Conn(0), time.Now(), allocated()
			_, _ = bad.Write(frame) // the node may close before the end
			requireClosed(t, bad)
			require.Less(t, time.Since(began), time.Second, name)
			require.Less(t, allocated()-before, uint64(3<<20), name)
		}
		c.Await("the count", func() bool {
			return metric(t, registry, "wpd_kafka_connections_closed_total", "malformed") == float64(len(frames))
		})

		bomb := recordtest.Batch(0, recordtest.Values("a")...)
		bomb.Attributes, bomb.Records = 4, recordtest.Compress(4, make([]byte, 65<<20))
		_, err := conn.Produce("t", 0, recordtest.Seal(bomb))
		require.ErrorIs(t, err, kerr.MessageTooLarge)
		require.Zero(t, produce(t, conn, 0, batchOf("the first")))

		newer := c.Conn(0)
		_, err = newer.Write(kafkatest.Frame(&kmsg.ApiVersionsRequest{Version: 99}, 0))
		require.NoError(t, err)
		reply := make([]byte, 20)
		_, err = newer.Read(reply)
		require.NoError(t, err)
		require.Equal(t, []byte{0, 35, 0, 0, 0, 1, 0, 18, 0, 0, 0, 4}, reply[8:], "UNSUPPORTED_VERSION, and the versions to use")
	})
}

func TestStalledClients(t *testing.T) {
	t.Parallel()
	registry := prometheus.NewRegistry()
	onOneNode(t, 8, func(c *node.Config) { c.Registerer, c.MemoryLimit = registry, 256<<20 }, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		const clients, budget = 12, 32 << 20
		large := batchOf(string(make([]byte, 900_000)))
		for p := range int32(8) {
			produce(t, conn, p, large)
		}
		for range clients {
			_, err := c.Conn(0).Write(kafkatest.Frame(kafkatest.ProduceRequest("t", 0, large), 0)[:30_000])
			require.NoError(t, err)
			deaf := c.Conn(0)
			for range 20 { // more than the network holds
				require.NoError(t, deaf.Send(kafkatest.FetchRequest("t", 0, make([]int64, 8)...)))
			}
		}
		time.Sleep(time.Second)
		require.Greater(t, metric(t, registry, "wpd_kafka_buffer_bytes", ""), 4e6)
		began := time.Now()
		produce(t, conn, 0, batchOf("small requests do not wait"))
		require.Len(t, valuesOf(t, conn.Fetch("t", 0, 1)), 1)
		require.Less(t, time.Since(began), time.Second)
		produce(t, conn, 0, large)
		require.Len(t, valuesOf(t, conn.Fetch("t", 1, 0)), 1)
		require.Less(t, time.Since(began), 30*time.Second, "stalled clients give way to those that wait for memory")
		for metric(t, registry, "wpd_kafka_connections_closed_total", "stalled") < 2*clients {
			require.Less(t, metric(t, registry, "wpd_kafka_buffer_bytes", ""), float64(budget))
			require.Less(t, time.Since(began), 11*time.Minute, "the others may pause as long as they may be idle")
			time.Sleep(10 * time.Second)
		}
		require.Zero(t, metric(t, registry, "wpd_kafka_buffer_bytes", ""))
		require.Len(t, valuesOf(t, c.Conn(0).Fetch("t", 1, 0)), 1)
	})
}

func TestOverlappingRequestsAreCounted(t *testing.T) {
	registry := prometheus.NewRegistry()
	onOneNode(t, 100, func(c *node.Config) { c.Registerer = registry }, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		const requests = 20
		req := kafkatest.ProduceRequest("t", 0, slices.Repeat([][]byte{batchOf("a")}, 100)...)
		kafkatest.Ask[*kmsg.ProduceResponse](conn, req)
		held := c.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Hang: true})
		for range requests {
			require.NoError(t, conn.Send(req))
		}
		time.Sleep(100 * time.Millisecond)
		require.Greater(t, metric(t, registry, "wpd_kafka_buffer_bytes", ""), 10e3*requests, "each alone is too small for the budget")
		held.Release()
		held.Remove()
		for i := range requests {
			require.EqualValues(t, i+1, kafkatest.Ask[*kmsg.ProduceResponse](conn, nil).Topics[0].Partitions[99].BaseOffset)
		}
		c.Await("the memory is free", func() bool { return metric(t, registry, "wpd_kafka_buffer_bytes", "") == 0 })
	})
}

func TestStalledLoginsDoNotDelayProducers(t *testing.T) {
	onOneNode(t, 1, func(c *node.Config) { c.MemoryLimit = 256 << 20 }, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		login := kafkatest.Frame(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: make([]byte, 64_000)}, 0)
		for range 100 { // they announce more than the memory for batches
			_, err := c.Conn(0).Write(login[:5000])
			require.NoError(t, err)
		}
		time.Sleep(100 * time.Millisecond)
		began := time.Now()
		produce(t, conn, 0, batchOf(string(make([]byte, 900_000))))
		require.Less(t, time.Since(began), time.Second)
	})
}

func TestConnectionLimit(t *testing.T) {
	onOneNode(t, 1, func(c *node.Config) { c.Kafka.Connections = 3 }, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		time.Sleep(time.Second) // until the harness's own connections are gone
		second, _ := c.Conn(0), c.Conn(0)
		requireClosed(t, c.Conn(0))
		req := kafkatest.FetchRequest("t", 0, 0)
		req.MaxWaitMillis = 300_000
		require.NoError(t, second.Send(req))
		require.NoError(t, second.Close())
		time.Sleep(time.Second)
		require.Equal(t, []string{"t"}, topicNames(c.Conn(0)), "a client that left in a long poll has freed its place")
	})
}

func TestStopAnswersWhatItTook(t *testing.T) {
	onOneNode(t, 1, func(c *node.Config) { c.Log.FlushInterval = 5 * time.Second }, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		produce(t, conn, 0, batchOf("a"))
		idle, polling, req := c.Conn(0), c.Conn(0), kafkatest.FetchRequest("t", 0, 1)
		req.MinBytes, req.MaxWaitMillis = 1000, 300_000
		require.NoError(t, polling.Send(req))
		require.NoError(t, conn.Send(kafkatest.ProduceRequest("t", 0, batchOf("b"))))
		time.Sleep(100 * time.Millisecond)
		began, stopped := time.Now(), make(chan error, 1)
		go func() { stopped <- c.Node(0).Node().Close() }()
		require.EqualValues(t, 1, kafkatest.Ask[*kmsg.ProduceResponse](conn, nil).Topics[0].Partitions[0].BaseOffset)
		kafkatest.Ask[*kmsg.FetchResponse](polling, nil)
		requireClosed(t, idle)
		require.NoError(t, <-stopped)
		require.Less(t, time.Since(began), 2*time.Second)
	})
}

func TestClientsMayPause(t *testing.T) {
	registry := prometheus.NewRegistry()
	onOneNode(t, 8, func(c *node.Config) { c.Registerer, c.MemoryLimit = registry, 4<<30 }, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		large := batchOf(string(make([]byte, 900_000)))
		for p := range int32(8) {
			produce(t, conn, p, large)
		}
		consumer, producer, all := c.Conn(0), c.Conn(0), kafkatest.FetchRequest("t", 0, make([]int64, 8)...)
		require.NoError(t, consumer.Send(all))
		frame := kafkatest.Frame(kafkatest.ProduceRequest("t", 0, large), 0)
		_, err := producer.Write(frame[:30_000])
		require.NoError(t, err)
		time.Sleep(70 * time.Second)
		require.InDelta(t, 9e6, metric(t, registry, "wpd_kafka_buffer_bytes", ""), 1e6, "the response is unsent, and held once")

		want := kafkatest.Ask[*kmsg.FetchResponse](conn, all)
		time.Sleep(time.Second)
		require.Equal(t, want, kafkatest.Ask[*kmsg.FetchResponse](consumer, nil))
		_, err = producer.Write(frame[30_000:])
		require.NoError(t, err)
		c.Await("the batch", func() bool { return conn.Offset("t", 0, -1).Offset == 2 })
	}, testcluster.WithSecurity())
}
