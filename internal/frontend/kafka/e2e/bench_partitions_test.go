package e2e

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/node"
)

// The load of BenchmarkPartitions, in records.
const (
	pacedPerSecond = 2000
	pacedWarmUp    = 3 * pacedPerSecond // the partitions get their writer meanwhile
	pacedMeasured  = 10 * pacedPerSecond
	pacedCoolDown  = pacedPerSecond // kcat looks for acknowledgements only when it has read a record
)

// BenchmarkPartitions times the acknowledgements of real clients with their default settings, on a store like S3.
// It needs kcat, and WPD_GOCLIENTS must name a build of .ci/kafka/goclients.
func BenchmarkPartitions(b *testing.B) {
	goclients := os.Getenv("WPD_GOCLIENTS")
	if goclients == "" {
		b.Skip("WPD_GOCLIENTS must name a build of .ci/kafka/goclients")
	}
	for _, library := range []string{"librdkafka", "franz-go", "sarama"} {
		var onOne float64
		for _, partitions := range []int{1, 64, 1000} {
			b.Run(fmt.Sprint(library, "/", partitions), func(b *testing.B) {
				d := &daemon{b: b, kafka: serveOnS3Profile(b)}
				d.topic("t", partitions, "bucket")
				producer := exec.CommandContext(b.Context(), goclients, library, "defaults", d.kafka, "t")
				if library == "librdkafka" {
					producer = exec.CommandContext(b.Context(), "kcat", "-P", "-vv", "-b", d.kafka, "-t", "t", "-K", " ")
				}
				millis := d.acknowledgementMillis(producer)
				p50 := median(millis)
				b.ReportMetric(p50, "p50-ms")
				b.ReportMetric(millis[len(millis)*99/100], "p99-ms")
				if partitions == 1 {
					onOne = p50
				} else if onOne > 0 {
					b.ReportMetric(p50/onOne, "p50-ratio")
				}
			})
		}
	}
}

// serveOnS3Profile starts a node with default settings, and returns its Kafka address.
func serveOnS3Profile(b *testing.B) string {
	store := blobstore.New(blobtest.LikeS3(blobtest.NewMem(), 1), blobstore.Options{})
	n, err := node.Open(b.Context(), node.Config{Store: store, DataDir: b.TempDir(), Kafka: node.KafkaConfig{Listen: "127.0.0.1:0"}})
	require.NoError(b, err)
	b.Cleanup(func() {
		require.NoError(b, n.Close())
		require.NoError(b, store.Close())
	})
	return n.KafkaAddr().String()
}

// acknowledgementMillis runs a producer of the topic "t", and returns the sorted times from when a record was due
// until the producer reported it. A report names only a position, so the keys are read back from the topic.
func (d *daemon) acknowledgementMillis(producer *exec.Cmd) []float64 {
	b := d.b
	stdin, err := producer.StdinPipe()
	require.NoError(b, err)
	stderr, err := producer.StderrPipe()
	require.NoError(b, err)
	require.NoError(b, producer.Start())
	began := time.Now()
	due := func(record int) time.Time { return began.Add(time.Duration(record) * time.Second / pacedPerSecond) }
	const records = pacedWarmUp + pacedMeasured + pacedCoolDown
	var feeding errgroup.Group
	feeding.Go(func() error {
		for i := range records {
			time.Sleep(time.Until(due(i)))
			if _, err := fmt.Fprintf(stdin, "%d %0100d\n", i, i); err != nil {
				return err
			}
		}
		return stdin.Close()
	})
	acknowledged := readReports(b, stderr)
	require.NoError(b, feeding.Wait())
	require.NoError(b, producer.Wait())
	require.Equal(b, records, len(acknowledged))

	var millis []float64
	consumer := d.client(kgo.ConsumeTopics("t"))
	defer consumer.Close()
	for len(millis) < pacedMeasured {
		fetches := consumer.PollFetches(b.Context())
		require.NoError(b, fetches.Err())
		for _, r := range fetches.Records() {
			i, err := strconv.Atoi(string(r.Key))
			require.NoError(b, err)
			at, reported := acknowledged[fmt.Sprintf("partition %d (offset %d)", r.Partition, r.Offset)]
			if reported && i >= pacedWarmUp && i < pacedWarmUp+pacedMeasured {
				millis = append(millis, 1000*at.Sub(due(i)).Seconds())
			}
		}
	}
	slices.Sort(millis)
	return millis
}

// readReports returns when a producer reported each position.
func readReports(b *testing.B, stderr io.Reader) map[string]time.Time {
	position := regexp.MustCompile(`partition \d+ \(offset \d+\)`)
	reported := map[string]time.Time{}
	lines := bufio.NewScanner(stderr)
	for lines.Scan() {
		if found := position.FindString(lines.Text()); found != "" {
			reported[found] = time.Now()
		} else if testing.Verbose() {
			b.Log(lines.Text())
		}
	}
	require.NoError(b, lines.Err())
	return reported
}
