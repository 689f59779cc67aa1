package e2e

import (
	"bufio"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/testcluster"
)

// These benchmarks give the figures of docs/reference/benchmarks.md. Each runs once: use -benchtime 1x.

const rounds = 5

// payload is 1 KiB that does not compress.
var payload = func() []byte {
	b := make([]byte, 1024)
	rand.Read(b)
	return b
}()

// daemon is a node in a process of its own.
type daemon struct {
	b           *testing.B
	pid         int
	stop        func()
	kafka, http string
	native      *wpd.Client
}

func startDaemon(b *testing.B) *daemon { return startCommand(b, "dev", "--dir", b.TempDir()) }

func startCommand(b *testing.B, args ...string) *daemon {
	binary := os.Getenv("WPD_BINARY")
	if binary == "" {
		b.Skip("WPD_BINARY must name the wpd command")
	}
	cmd := exec.Command(binary, append(args, "--listen", "127.0.0.1:0", "--http-listen", "127.0.0.1:0", "--kafka-listen", "127.0.0.1:0")...)
	cmd.Env = []string{}
	stderr, err := cmd.StderrPipe()
	require.NoError(b, err)
	require.NoError(b, cmd.Start())
	stop := sync.OnceFunc(func() {
		require.NoError(b, cmd.Process.Kill())
		_ = cmd.Wait() // it was killed
	})
	b.Cleanup(stop)
	var banner string
	for lines := bufio.NewScanner(stderr); !strings.Contains(banner, "\nready") && lines.Scan(); {
		banner += "\n" + lines.Text()
	}
	go io.Copy(os.Stderr, stderr) //nolint:errcheck // only the log of the server
	addrs := regexp.MustCompile(`(?s).*(?:  Kafka |kafka_listen=)(\S+).*ready grpc=(\S+) http=(\S+)`).FindStringSubmatch(banner)
	require.NotNil(b, addrs, banner)
	d := &daemon{b: b, pid: cmd.Process.Pid, stop: stop, kafka: addrs[1], http: addrs[3]}
	d.native, err = wpd.Dial(b.Context(), addrs[2])
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, d.native.Close()) })
	return d
}

// client is idempotent, and like the Go client does not compress.
func (d *daemon) client(opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(d.kafka), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	require.NoError(d.b, err)
	d.b.Cleanup(client.Close)
	return client
}

func (d *daemon) topic(name string, partitions int, durability string) {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: int32(partitions), ReplicationFactor: 1, Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "wpd.durability", Value: &durability}}}}
	if durability == "" { // another broker does not know the setting
		req.Topics[0].Configs = nil
	}
	resp, err := req.RequestWith(d.b.Context(), d.client())
	require.NoError(d.b, err)
	require.NoError(d.b, kafkatest.ErrorOf(resp.Topics[0].ErrorCode, resp.Topics[0].ErrorMessage))
}

func (d *daemon) writer(name string, c wpd.LogConfig) (*wpd.Log, *wpd.Writer) {
	log, err := d.native.Create(d.b.Context(), name, c)
	require.NoError(d.b, err)
	w, err := log.Writer(d.b.Context())
	require.NoError(d.b, err)
	return log, w
}

// metric sums the series of one of the daemon's metrics.
func (d *daemon) metric(name string) (sum float64) {
	resp, err := http.Get("http://" + d.http + "/metrics")
	require.NoError(d.b, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(d.b, err)
	series := regexp.MustCompile(`(?m)^`+name+`(?:\{.*\})? (\S+)$`).FindAllSubmatch(text, -1)
	require.NotEmpty(d.b, series, name)
	for _, m := range series {
		x, err := strconv.ParseFloat(string(m[1]), 64)
		require.NoError(d.b, err)
		sum += x
	}
	return sum
}

func (d *daemon) reportPeakRSS() {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", d.pid))
	require.NoError(d.b, err)
	kib, err := strconv.Atoi(string(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(status)[1]))
	require.NoError(d.b, err)
	d.b.ReportMetric(float64(kib)/1024, "peak-RSS-MiB")
}

func produceAll(b *testing.B, client *kgo.Client, topic string, partitions, records int) {
	for i := range records {
		client.Produce(context.Background(), &kgo.Record{Topic: topic, Partition: int32(i % partitions), Value: payload}, func(_ *kgo.Record, err error) {
			if err != nil {
				b.Error(err)
			}
		})
	}
	require.NoError(b, client.Flush(b.Context()))
}

func seconds(f func()) float64 {
	began := time.Now()
	f()
	return time.Since(began).Seconds()
}

func median(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }

// inTurns reports the medians of two sides, and the median of their ratios.
func inTurns(b *testing.B, unit string, kafka, other func(round int) float64) {
	var xs, ys, ratios []float64
	for round := range rounds {
		x, y := kafka(round), other(round)
		xs, ys, ratios = append(xs, x), append(ys, y), append(ratios, x/y)
	}
	b.ReportMetric(median(xs), unit)
	b.ReportMetric(median(ys), "other-"+unit)
	b.ReportMetric(median(ratios), unit+"-ratio")
}

func BenchmarkThroughput(b *testing.B) {
	const records, megabytes = 128 << 10, 128 << 20 / 1e6
	for _, partitions := range []int{1, 64} {
		b.Run(fmt.Sprint(partitions), func(b *testing.B) {
			d, ctx := startDaemon(b), b.Context()
			var logs [rounds][]*wpd.Log
			inTurns(b, "produce-MB/s", func(round int) float64 {
				topic, client := fmt.Sprint("t", round), d.client(kgo.MaxBufferedRecords(32<<10))
				d.topic(topic, partitions, "bucket")
				produceAll(b, client, topic, partitions, partitions)
				return megabytes / seconds(func() { produceAll(b, client, topic, partitions, records) })
			}, func(round int) float64 {
				var writers []*wpd.Writer
				for i := range partitions {
					log, w := d.writer(fmt.Sprint("log", round, "-", i), wpd.LogConfig{})
					logs[round], writers = append(logs[round], log), append(writers, w)
				}
				return megabytes / seconds(func() {
					for i := range records {
						writers[i%partitions].AppendAsync(ctx, wpd.Entry{Data: payload})
					}
					for _, w := range writers {
						require.NoError(b, w.Close())
					}
				})
			})
			var read float64
			inTurns(b, "consume-MB/s", func(round int) float64 {
				const counter = `wpd_blobstore_bytes_total\{op="read"\}`
				defer func(before float64) { read += d.metric(counter) - before }(d.metric(counter))
				client := d.client(kgo.ConsumeTopics(fmt.Sprint("t", round)))
				defer client.Close()
				return megabytes / seconds(func() {
					for n := 0; n < records+partitions; {
						fetches := client.PollFetches(ctx)
						require.NoError(b, fetches.Err())
						n += fetches.NumRecords()
					}
				})
			}, func(round int) float64 {
				return megabytes / seconds(func() {
					var g errgroup.Group
					for _, log := range logs[round] {
						g.Go(func() error { return readAll(ctx, log, records/partitions) })
					}
					require.NoError(b, g.Wait())
				})
			})
			b.ReportMetric(read/1e6/megabytes/rounds, "read/consumed")
			d.reportPeakRSS()
		})
	}
}

func readAll(ctx context.Context, log *wpd.Log, entries int) error {
	r, err := log.Reader(ctx, wpd.Earliest)
	if err != nil {
		return err
	}
	defer r.Close()
	for entries > 0 && err == nil {
		var batch []wpd.Entry
		batch, err = r.NextBatch(ctx)
		entries -= len(batch)
	}
	return err
}

func BenchmarkLatency(b *testing.B) {
	d := startDaemon(b)
	d.topic("t", 1, "journal")
	client := d.client()
	_, w := d.writer("log", wpd.LogConfig{Durability: wpd.DurabilityJournal})
	p50 := func(one func() error) func(int) float64 {
		return func(int) float64 {
			all := make([]float64, 1000)
			for i := range all {
				all[i] = 1000 * seconds(func() { require.NoError(b, one()) })
			}
			return median(all)
		}
	}
	inTurns(b, "p50-ms",
		p50(func() error {
			return client.ProduceSync(b.Context(), &kgo.Record{Topic: "t", Value: payload}).FirstErr()
		}),
		p50(func() error { _, err := w.Append(b.Context(), payload); return err }))
}

// BenchmarkInFlight compares five requests in flight with one, on the profile of S3.
func BenchmarkInFlight(b *testing.B) {
	c := kafkatest.Start(b, 1, nil, testcluster.WithLinks(testcluster.Link{}, testcluster.Link{}),
		testcluster.WithHedging(), testcluster.WithStore(blobtest.LikeS3(blobtest.NewMem(), 1)))
	c.CreateTopic("t", 1)
	speed := func(records int, opts ...kgo.Opt) func(int) float64 {
		client := c.Kafka(append(opts, kgo.ProducerBatchMaxBytes(16<<10), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
		produceAll(b, client, "t", 1, 1)
		return func(int) float64 {
			return float64(records*len(payload)) / 1e6 / seconds(func() { produceAll(b, client, "t", 1, records) })
		}
	}
	one := speed(300, kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(1))
	inTurns(b, "five-MB/s", speed(1500, kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(5)), one)
	inTurns(b, "idempotent-MB/s", speed(1500), one)
}

// BenchmarkIdle has 100 consumers that each wait for 10, or for all, of 1,000 partitions.
func BenchmarkIdle(b *testing.B) {
	for _, each := range []int{10, 1000} {
		b.Run(fmt.Sprint(each), func(b *testing.B) {
			d := startDaemon(b)
			d.topic("t", 1000, "bucket")
			produceAll(b, d.client(), "t", 1000, 1000)
			for i := range 100 {
				offsets := make(map[int32]kgo.Offset)
				for p := range each {
					offsets[int32((i*each+p)%1000)] = kgo.NewOffset().At(1)
				}
				// Java and librdkafka wait that long. franz-go's default is ten times longer.
				client := d.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"t": offsets}), kgo.FetchMaxWait(500*time.Millisecond))
				go client.PollFetches(b.Context())
			}
			time.Sleep(2 * time.Second)
			const window = 5 * time.Second
			const fetches, store, cpu = `wpd_kafka_requests_total\{api="Fetch"\}`, "wpd_blobstore_requests_total", "process_cpu_seconds_total"
			f, s, c := d.metric(fetches), d.metric(store), d.metric(cpu)
			time.Sleep(window)
			b.ReportMetric(100*(d.metric(cpu)-c)/window.Seconds(), "%-of-a-core")
			b.ReportMetric(d.metric(store)-s, "store-requests")
			b.ReportMetric((d.metric(fetches)-f)/window.Seconds(), "fetches/s")
		})
	}
}

func BenchmarkManyPartitions(b *testing.B) {
	const topics, records = 10, 20_000
	d := startDaemon(b)
	var names []string
	for i := range topics {
		names = append(names, fmt.Sprint("t", i))
		d.topic(names[i], 1000, "bucket")
	}
	client := d.client(kgo.ConsumeTopics(names...))
	for _, name := range names {
		produceAll(b, client, name, 1000, records)
	}
	for n := 0; n < topics*records; {
		fetches := client.PollFetches(b.Context())
		require.NoError(b, fetches.Err())
		n += fetches.NumRecords()
	}
	d.reportPeakRSS()
}
