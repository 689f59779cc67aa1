package mirrorcmd_test

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	"github.com/wpd-io/wpd/node"
)

// These benchmarks make one migration each, so run them with -benchtime 1x. They read:
//
//	WPD_TEST_KAFKA        a broker that serves as the source, in place of a second wpd; its topics stay
//	WPD_TEST_MIRRORMAKER  the path of connect-mirror-maker.sh, to measure that too
//	WPD_TEST_MIRROR_MB    how many megabytes of values to copy; 1000 by default

const benchValueBytes = 1000

// benchSource is a source with a prefix for this run's topics.
type benchSource struct {
	*testing.B
	addr, prefix string
}

func newBenchSource(b *testing.B) benchSource {
	s := benchSource{B: b, addr: os.Getenv("WPD_TEST_KAFKA"), prefix: fmt.Sprintf("bench%d-", time.Now().UnixMilli())}
	if s.addr == "" {
		s.addr = s.newNode().KafkaAddr().String()
	}
	return s
}

func (s benchSource) newNode() *node.Node {
	n, err := node.Open(s.Context(), node.Config{Bucket: "file://" + s.TempDir(), DataDir: s.TempDir(), Listen: "127.0.0.1:0", Kafka: node.KafkaConfig{Listen: "127.0.0.1:0"}})
	require.NoError(s, err)
	s.Cleanup(func() { require.NoError(s, n.Close()) })
	return n
}

func (s benchSource) client(addr string, opts ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(opts, kgo.SeedBrokers(addr), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.Lz4Compression()),
		kgo.MaxBufferedRecords(100_000), kgo.MetadataMinAge(100*time.Millisecond))...)
	require.NoError(s, err)
	s.Cleanup(c.Close)
	return c
}

func (s benchSource) create(addr, topic string, partitions int) {
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: int32(partitions), ReplicationFactor: 1}}
	response, err := request.RequestWith(s.Context(), s.client(addr))
	require.NoError(s, err)
	require.NoError(s, kerr.ErrorForCode(response.Topics[0].ErrorCode))
}

func (s benchSource) produced(_ *kgo.Record, err error) { assert.NoError(s, err) }

// fill spreads records over the partitions. lz4 about halves their values.
func (s benchSource) fill(addr, topic string, partitions, records int) {
	c := s.client(addr)
	random := rand.NewChaCha8([32]byte{})
	for i := range records {
		value := make([]byte, benchValueBytes)
		_, _ = random.Read(value[:benchValueBytes/2]) // it never fails
		c.Produce(s.Context(), &kgo.Record{Topic: topic, Partition: int32(i % partitions), Key: strconv.AppendInt(nil, int64(i), 10), Value: value}, s.produced)
	}
	require.NoError(s, c.Flush(s.Context()))
}

func (s benchSource) args(to *node.Node, words ...string) []string {
	return append(words, "--from", s.addr, "--topic", s.prefix+"*", "--addr", to.Addr().String())
}

// command runs in a process of its own, which ends with the benchmark.
func (s benchSource) command(to *node.Node, words ...string) *exec.Cmd {
	return exec.CommandContext(s.Context(), os.Args[0], s.args(to, words...)...)
}

func (s benchSource) run(to *node.Node, words ...string) {
	said, err := s.command(to, words...).CombinedOutput()
	require.NoError(s, err, "%s", said)
}

func (s benchSource) start(cmd *exec.Cmd) {
	require.NoError(s, cmd.Start())
	s.Cleanup(func() { _ = cmd.Wait() }) // the context has killed it
}

// awaitRecords waits until the selected topics of a node have so many records.
func (s benchSource) awaitRecords(c *kgo.Client, want int) {
	require.Eventually(s, func() bool {
		selection, err := source.Patterns{s.prefix + "*"}.Select(s.Context(), c, nil)
		var have int64
		for _, t := range selection.Topics {
			for _, bounds := range source.ListBounds(s.Context(), c, source.PartitionsOf(t)) {
				have += bounds.End
			}
		}
		return err == nil && have >= int64(want)
	}, 10*time.Minute, 100*time.Millisecond)
}

func benchRecords(b *testing.B) int {
	megabytes, err := strconv.Atoi(cmp.Or(os.Getenv("WPD_TEST_MIRROR_MB"), "1000"))
	require.NoError(b, err)
	return megabytes * 1_000_000 / benchValueBytes
}

func BenchmarkMirrorThroughput(b *testing.B) {
	const partitions = 64
	s, records := newBenchSource(b), benchRecords(b)
	topic := s.prefix + "t"
	s.create(s.addr, topic, partitions)
	s.fill(s.addr, topic, partitions, records)
	rate := func(since time.Time) float64 {
		return float64(records) * benchValueBytes / 1e6 / time.Since(since).Seconds()
	}

	// The loop goes first, and so warms the source for the others. Its second run counts.
	var loop float64
	for range 2 {
		to := s.newNode().KafkaAddr().String()
		s.create(to, topic, partitions)
		began := time.Now()
		s.consumeAndProduce(to, topic, records)
		loop = rate(began)
	}
	b.ReportMetric(loop, "loop-MB/s")

	to := s.newNode()
	began := time.Now()
	s.run(to, "mirror")
	mirror := rate(began)
	b.ReportMetric(mirror, "mirror-MB/s")
	b.ReportMetric(mirror/loop, "mirror/loop")
	began = time.Now()
	s.run(to, "mirror", "verify")
	b.ReportMetric(rate(began), "verify-MB/s")

	if program := os.Getenv("WPD_TEST_MIRRORMAKER"); program != "" {
		to := s.newNode().KafkaAddr().String()
		s.start(exec.CommandContext(b.Context(), program, s.mirrorMakerConfig(to)))
		watcher := s.client(to)
		s.awaitRecords(watcher, 1) // its start does not count
		began := time.Now()
		s.awaitRecords(watcher, records)
		mirrorMaker := rate(began)
		b.ReportMetric(mirrorMaker, "mirrormaker-MB/s")
		b.ReportMetric(mirror/mirrorMaker, "mirror/mirrormaker")
	}
	b.ReportMetric(0, "ns/op")
}

func (s benchSource) consumeAndProduce(to, topic string, records int) {
	consumer := s.client(s.addr, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	producer := s.client(to)
	for records > 0 {
		fetches := consumer.PollFetches(s.Context())
		require.NoError(s, fetches.Err())
		for r := range fetches.RecordsAll() {
			producer.Produce(context.Background(), r, s.produced)
			records--
		}
	}
	require.NoError(s, producer.Flush(s.Context()))
}

func (s benchSource) mirrorMakerConfig(to string) string {
	lines := []string{
		"clusters=old,wpd", "old.bootstrap.servers=" + s.addr, "wpd.bootstrap.servers=" + to, "old->wpd.enabled=true", "old->wpd.topics=" + s.prefix + ".*",
		"replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy", "sync.topic.acls.enabled=false", "emit.heartbeats.enabled=false",
		"tasks.max=4", "wpd.producer.compression.type=lz4", "wpd.producer.batch.size=262144", "wpd.producer.linger.ms=10", "replication.factor=1",
	}
	for _, internal := range []string{"checkpoints.topic", "heartbeats.topic", "offset-syncs.topic", "offset.storage", "status.storage", "config.storage"} {
		lines = append(lines, internal+".replication.factor=1")
	}
	path := filepath.Join(s.TempDir(), "mm2.properties")
	require.NoError(s, os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600))
	return path
}

func BenchmarkMirrorMemory(b *testing.B) {
	const topics, partitions = 5, 1000
	s := newBenchSource(b)
	each := max(benchRecords(b)/topics, partitions)
	for i := range topics {
		s.create(s.addr, s.prefix+strconv.Itoa(i), partitions)
		s.fill(s.addr, s.prefix+strconv.Itoa(i), partitions, each)
	}
	to := s.newNode()
	follower := s.command(to, "mirror", "--follow")
	s.start(follower)
	s.awaitRecords(s.client(to.KafkaAddr().String()), topics*each)
	// The peak of getrusage would include this process's memory at the time of the fork.
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", follower.Process.Pid))
	require.NoError(b, err)
	peak, err := strconv.Atoi(string(regexp.MustCompile(`VmHWM:\s*(\d+) kB`).FindSubmatch(status)[1]))
	require.NoError(b, err)
	b.ReportMetric(float64(peak)/1024, "peak-RSS-MiB")
	b.ReportMetric(0, "ns/op")
}

// BenchmarkMirrorPromotion measures from the producers' last record at the source to their first
// in every partition of wpd, with a follower and a group.
func BenchmarkMirrorPromotion(b *testing.B) {
	const partitions = 1000
	s := newBenchSource(b)
	topic := s.prefix + "t"
	s.create(s.addr, topic, partitions)
	s.fill(s.addr, topic, partitions, 10*partitions)
	consumer := s.client(s.addr, kgo.ConsumeTopics(topic), kgo.ConsumerGroup(s.prefix+"g"))
	for left := 10 * partitions; left > 0; {
		fetches := consumer.PollFetches(b.Context())
		require.NoError(b, fetches.Err())
		left -= fetches.NumRecords()
	}
	require.NoError(b, consumer.CommitUncommittedOffsets(b.Context()))
	consumer.LeaveGroup()
	to := s.newNode()
	s.start(s.command(to, "mirror", "--follow"))
	s.awaitRecords(s.client(to.KafkaAddr().String()), 10*partitions)
	s.fill(s.addr, topic, partitions, partitions)

	began := time.Now()
	code, stdout, stderr := clitest.Run(s.args(to, "mirror", "promote")...)
	require.Zero(b, code, stdout+stderr)
	b.ReportMetric(time.Since(began).Seconds(), "promote-s")
	s.fill(to.KafkaAddr().String(), topic, partitions, partitions)
	b.ReportMetric(time.Since(began).Seconds(), "pause-s")
	b.ReportMetric(0, "ns/op")
}
