package e2e

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
)

// warmUpRounds are not counted. A JVM compiles its hot code in them.
const warmUpRounds = 2

// broker is any Kafka broker on this machine.
type broker struct {
	addr string
	pid  int
}

// cpuMillis returns the CPU time that the broker has used, in user space and in the kernel.
func (k broker) cpuMillis(b *testing.B) (sum float64) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", k.pid))
	require.NoError(b, err)
	for _, field := range bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])[11:13] {
		ticks, err := strconv.ParseFloat(string(field), 64)
		require.NoError(b, err)
		sum += 10 * ticks // Linux reports 100 a second
	}
	return sum
}

// workload is one case of BenchmarkBeside.
type workload struct {
	partitions, records int
	values              [][]byte // of one size; the records use them in turn
	codec               kgo.CompressionCodec
}

func noiseValues() [][]byte {
	random, all := rand.NewChaCha8([32]byte{}), make([][]byte, 4<<10)
	for i := range all {
		all[i] = make([]byte, 1024)
		_, _ = random.Read(all[i]) // it never fails
	}
	return all
}

// jsonValues are events of 200 bytes, with the same names and random values.
func jsonValues() [][]byte {
	random, all := rand.New(rand.NewPCG(1, 2)), make([][]byte, 64<<10)
	pick := func(words ...string) string { return words[random.IntN(len(words))] }
	for i := range all {
		event := fmt.Sprintf(`{"id":%d,"user":"user-%d","event":%q,"page":"/products/%d","country":%q,"amount":%.2f,"session":"%08x","agent":"%s`,
			i, random.IntN(100_000), pick("view", "click", "add", "buy"), random.IntN(5000), pick("DE", "US", "FR", "JP", "BR"), 100*random.Float64(), random.Uint32(),
			"Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/120.0 Safari/537.36")
		all[i] = []byte(event[:198] + `"}`)
	}
	return all
}

// round produces to a new topic and consumes it. It returns the figures by their units, for
// megabytes before compression.
func (w workload) round(b *testing.B, k broker) map[string]float64 {
	ctx, topic := b.Context(), fmt.Sprint("bench-", time.Now().UnixNano())
	connect := func(opts ...kgo.Opt) *kgo.Client {
		client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(k.addr), kgo.MetadataMinAge(100*time.Millisecond))...)
		require.NoError(b, err)
		return client
	}
	producer := connect(kgo.ProducerBatchCompression(w.codec), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MaxBufferedRecords(32<<20/len(w.values[0])))
	defer producer.Close()
	create := kmsg.NewPtrCreateTopicsRequest()
	create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: int32(w.partitions), ReplicationFactor: 1}}
	created, err := create.RequestWith(ctx, producer)
	require.NoError(b, err)
	require.NoError(b, kafkatest.ErrorOf(created.Topics[0].ErrorCode, created.Topics[0].ErrorMessage))

	produce := func(records int) {
		done := func(_ *kgo.Record, err error) {
			if err != nil {
				b.Error(err)
			}
		}
		for i := range records {
			producer.Produce(context.Background(), &kgo.Record{Topic: topic, Partition: int32(i % w.partitions), Value: w.values[i%len(w.values)]}, done)
		}
		require.NoError(b, producer.Flush(ctx))
	}
	figures, megabytes := make(map[string]float64), float64(w.records*len(w.values[0]))/1e6
	measure := func(what string, f func()) {
		before := k.cpuMillis(b)
		figures[what+"-MB/s"] = megabytes / seconds(f)
		cpu := (k.cpuMillis(b) - before) / megabytes
		figures[what+"-CPU-ms/MB"] = cpu
		figures["CPU-ms/MB"] += cpu
	}
	produce(w.partitions) // every partition has a leader then
	measure("produce", func() { produce(w.records) })
	measure("consume", func() {
		consumer := connect(kgo.ConsumeTopics(topic))
		defer consumer.Close()
		for n := 0; n < w.records+w.partitions; {
			fetches := consumer.PollFetches(ctx)
			require.NoError(b, fetches.Err())
			n += fetches.NumRecords()
		}
	})

	deleteBenchTopic(b, producer, topic)
	return figures
}

func deleteBenchTopic(b *testing.B, client *kgo.Client, topic string) {
	remove := kmsg.NewPtrDeleteTopicsRequest()
	remove.TopicNames, remove.Topics = []string{topic}, []kmsg.DeleteTopicsRequestTopic{{Topic: &topic}}
	removed, err := remove.RequestWith(context.Background(), client)
	require.NoError(b, err)
	require.NoError(b, kafkatest.ErrorOf(removed.Topics[0].ErrorCode, removed.Topics[0].ErrorMessage))
}

// benchMegabytes is the size of a round.
func benchMegabytes(b *testing.B) int {
	megabytes, err := strconv.Atoi(cmp.Or(os.Getenv("WPD_BENCH_MB"), "200"))
	require.NoError(b, err, "WPD_BENCH_MB")
	return megabytes
}

// BenchmarkBeside runs wpd in turns with the broker at WPD_OTHER_BROKER, whose process is
// WPD_OTHER_PID. It creates and deletes topics there. WPD_BENCH_MB is the size of a round.
func BenchmarkBeside(b *testing.B) {
	other := broker{addr: os.Getenv("WPD_OTHER_BROKER")}
	if other.addr == "" {
		b.Skip("WPD_OTHER_BROKER must be the host:port of another broker, and WPD_OTHER_PID its process")
	}
	var err error
	other.pid, err = strconv.Atoi(os.Getenv("WPD_OTHER_PID"))
	require.NoError(b, err, "WPD_OTHER_PID")
	megabytes := benchMegabytes(b)

	for _, c := range []struct {
		name   string
		values [][]byte
		codec  kgo.CompressionCodec
	}{{"noise", noiseValues(), kgo.NoCompression()}, {"lz4", jsonValues(), kgo.Lz4Compression()}, {"zstd", jsonValues(), kgo.ZstdCompression()}} {
		for _, partitions := range []int{1, 64} {
			b.Run(fmt.Sprint(c.name, "/", partitions), func(b *testing.B) {
				d := startDaemon(b)
				w := workload{partitions: partitions, records: megabytes * 1e6 / len(c.values[0]), values: c.values, codec: c.codec}
				var ours, theirs [rounds]map[string]float64
				for round := -warmUpRounds; round < rounds; round++ {
					ours[max(round, 0)], theirs[max(round, 0)] = w.round(b, broker{d.kafka, d.pid}), w.round(b, other)
				}
				for unit := range ours[0] {
					inTurns(b, unit, func(round int) float64 { return ours[round][unit] }, func(round int) float64 { return theirs[round][unit] })
				}
				d.reportPeakRSS()
			})
		}
	}
}
