package e2e

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal"
)

// replayBytes is how much a replay benchmark reads: WPD_REPLAY_MIB, by default 512 MiB.
func replayBytes(b *testing.B) int {
	mib, err := strconv.Atoi(cmp.Or(os.Getenv("WPD_REPLAY_MIB"), "512"))
	require.NoError(b, err)
	return mib << 20
}

// restartable starts a node on the same data each time, with a flush interval. The node runs until stop is called.
type restartable func(flush time.Duration) (d replayNode, stop func())

type replayNode struct {
	*daemon
	reads func() (bytes, gets float64) // from the bucket, so far
	// command runs the node's own program as its client. It is nil for a node in this process.
	command func(args ...string) *exec.Cmd
}

// farNode is a node in this process, whose bucket is in memory and has the profile of S3.
func farNode(b *testing.B) restartable {
	mem, dir := blobtest.NewMem(), b.TempDir()
	return func(flush time.Duration) (replayNode, func()) {
		far := blobtest.NewFaults(blobtest.LikeS3(mem, 1))
		reads := countReads(far, mem)
		n, err := node.Open(b.Context(), node.Config{
			Store: blobstore.New(far, blobstore.Options{}), DataDir: dir, Log: wal.Settings{FlushInterval: flush},
			Listen: "127.0.0.1:0", HTTPListen: "127.0.0.1:0", Kafka: node.KafkaConfig{Listen: "127.0.0.1:0"},
		})
		require.NoError(b, err)
		d := &daemon{b: b, kafka: n.KafkaAddr().String(), http: n.HTTPAddr().String()}
		d.native, err = wpd.Dial(b.Context(), n.Addr().String())
		require.NoError(b, err)
		return replayNode{daemon: d, reads: reads}, func() {
			require.NoError(b, d.native.Close())
			require.NoError(b, n.Close())
		}
	}
}

// limitedNode is the wpd command that an environment variable names, with a bucket on the local
// disk and a memory limit of 512 MiB.
func limitedNode(b *testing.B, variable string) restartable {
	binary := os.Getenv(variable)
	if binary == "" {
		b.Skip(variable, "must name a wpd command")
	}
	bucket, dir := b.TempDir(), b.TempDir()
	return func(flush time.Duration) (replayNode, func()) {
		cmd := exec.Command(binary, "serve", "--bucket", "file://"+bucket, "--data-dir", dir, "--memory-limit", "512MiB", "--log-level", "error", "--log-format", "json",
			"--flush-interval", flush.String(), "--listen", "127.0.0.1:0", "--http-listen", "127.0.0.1:0", "--kafka-listen", "127.0.0.1:0")
		cmd.Env = []string{}
		stderr, err := cmd.StderrPipe()
		require.NoError(b, err)
		require.NoError(b, cmd.Start())
		b.Cleanup(func() { _ = cmd.Process.Kill() }) // it has exited unless the benchmark failed
		ready, err := bufio.NewReader(stderr).ReadString('\n')
		require.NoError(b, err)
		go io.Copy(os.Stderr, stderr) //nolint:errcheck // only the log of the server
		addrs := regexp.MustCompile(`"ready","grpc":"(.+?)","http":"(.+?)","kafka":"(.+?)"`).FindStringSubmatch(ready)
		require.NotNil(b, addrs, ready)
		d := &daemon{b: b, pid: cmd.Process.Pid, http: addrs[2], kafka: addrs[3]}
		d.native, err = wpd.Dial(b.Context(), addrs[1])
		require.NoError(b, err)
		reads := func() (bytes, gets float64) {
			return d.metric(`wpd_blobstore_bytes_total\{op="read"\}`), d.metric(`wpd_blobstore_requests_total\{op="read"[^}]*\}`)
		}
		command := func(args ...string) *exec.Cmd { return exec.Command(binary, append(args, "--addr", addrs[1])...) }
		return replayNode{d, reads, command}, func() {
			require.NoError(b, d.native.Close())
			require.NoError(b, cmd.Process.Signal(syscall.SIGTERM))
			require.NoError(b, cmd.Wait())
		}
	}
}

// replayLoad writes about so many bytes to n logs or partitions in turns. The result reads them
// all from the start, and returns the bytes.
type replayLoad func(d *daemon, n, bytes int) (read func(*daemon) int)

func kafkaReplay(d *daemon, partitions, bytes int) func(*daemon) int {
	records := bytes / len(payload)
	d.topic("t", partitions, "bucket")
	producer := d.client(kgo.MaxBufferedRecords(32 << 10))
	defer producer.Close()
	produceAll(d.b, producer, "t", partitions, records)
	return func(d *daemon) int {
		client := d.client(kgo.ConsumeTopics("t"))
		defer client.Close()
		for n := 0; n < records; {
			fetches := client.PollFetches(d.b.Context())
			require.NoError(d.b, fetches.Err())
			n += fetches.NumRecords()
		}
		return records * len(payload)
	}
}

var replayEntry = slices.Repeat(payload, 4)

func createLogs(d *daemon, n int) (logs []*wpd.Log, writers []*wpd.Writer) {
	logs, writers = make([]*wpd.Log, n), make([]*wpd.Writer, n)
	g, ctx := errgroup.WithContext(d.b.Context())
	for i := range n {
		g.Go(func() (err error) { // at once, because opening a writer waits for a flush
			if logs[i], err = d.native.Create(ctx, fmt.Sprint("log", i), wpd.LogConfig{}); err == nil {
				writers[i], err = logs[i].Writer(d.b.Context())
			}
			return err
		})
	}
	require.NoError(d.b, g.Wait())
	return logs, writers
}

// appendInTurns keeps at most 32 MiB unacknowledged, as the Kafka producer does, and closes the writers.
func appendInTurns(b *testing.B, writers []*wpd.Writer, each int) {
	for i := range each * len(writers) {
		w, entry := writers[i%len(writers)], wpd.Entry{Data: replayEntry}
		if w.AppendAsync(b.Context(), entry); i%8192 == 8191 {
			require.NoError(b, w.Flush(b.Context()))
		}
	}
	var g errgroup.Group
	for _, w := range writers {
		g.Go(w.Close)
	}
	require.NoError(b, g.Wait())
}

func goReplay(d *daemon, logs, bytes int) func(*daemon) int {
	each := bytes / len(replayEntry) / logs
	_, writers := createLogs(d, logs)
	appendInTurns(d.b, writers, each)
	return readLogs(logs, each)
}

// readLogs returns a read of all logs of createLogs at once, which have so many entries each.
func readLogs(logs, each int) func(*daemon) int {
	return func(d *daemon) int {
		g, ctx := errgroup.WithContext(d.b.Context())
		for i := range logs {
			g.Go(func() error {
				log, err := d.native.Log(ctx, fmt.Sprint("log", i))
				if err != nil {
					return err
				}
				return readAll(ctx, log, each)
			})
		}
		require.NoError(d.b, g.Wait())
		return each * logs * len(replayEntry)
	}
}

var replayLoads = []struct {
	name   string
	fill   replayLoad
	counts []int
}{{"kafka", kafkaReplay, []int{1, 64, 1000}}, {"go", goReplay, []int{1, 100, 1000}}}

// filled writes a load, and stops the node. Compaction stays paused. A fragment costs at least one GET,
// so a long flush interval keeps a slow machine from writing smaller fragments than a fast one.
func filled(b *testing.B, start restartable, fill replayLoad, n int) (read func(*daemon) int) {
	d, stop := start(250 * time.Millisecond)
	defer stop()
	require.NoError(b, d.native.SetGCPaused(b.Context(), true))
	return fill(d.daemon, n, replayBytes(b))
}

// BenchmarkReplay reads logs that were written together after a restart, before and after compaction.
func BenchmarkReplay(b *testing.B) {
	for _, where := range []string{"far", "disk"} {
		for _, load := range replayLoads {
			for _, n := range load.counts {
				b.Run(fmt.Sprintf("%s/%s/%d", where, load.name, n), func(b *testing.B) {
					start := farNode(b)
					if where == "disk" {
						start = limitedNode(b, "WPD_BINARY")
					}
					read := filled(b, start, load.fill, n)
					for _, compacted := range []bool{false, true} {
						b.Run(map[bool]string{false: "written", true: "compacted"}[compacted], func(b *testing.B) {
							if compacted {
								compact(b, start)
							}
							d, stop := start(0)
							defer stop()
							d.b = b
							measureReplay(d, read)
						})
					}
				})
			}
		}
	}
}

// BenchmarkReplaySmallFragments reads logs whose writers waited for each entry, so that a fragment holds only some of the logs.
func BenchmarkReplaySmallFragments(b *testing.B) {
	const logs, each = 1000, 100
	start := limitedNode(b, "WPD_BINARY")
	d, stop := start(0)
	require.NoError(b, d.native.SetGCPaused(b.Context(), true))
	_, writers := createLogs(d.daemon, logs)
	var g errgroup.Group
	for _, w := range writers {
		g.Go(func() error {
			for range each {
				if _, err := w.Append(b.Context(), replayEntry); err != nil {
					return err
				}
			}
			return w.Close()
		})
	}
	require.NoError(b, g.Wait())
	creates := d.metric(`wpd_blobstore_requests_total\{op="create"[^}]*\}`)
	stop()
	b.Run("written", func(b *testing.B) {
		d, stop := start(0)
		defer stop()
		d.b = b
		measureReplay(d, readLogs(logs, each))
		b.ReportMetric(creates/(float64(logs*each*len(replayEntry))/1e6), "objects/MB")
	})
}

func compact(b *testing.B, start restartable) {
	d, stop := start(0)
	defer stop()
	require.NoError(b, d.native.SetGCPaused(b.Context(), false))
	_, err := d.native.RunGC(b.Context())
	require.NoError(b, err)
}

// measureReplay reports what a read costs.
func measureReplay(d replayNode, read func(*daemon) int) {
	bytesBefore, getsBefore := d.reads()
	const cpu = "process_cpu_seconds_total"
	mb, cpuBefore := 0.0, d.metric(cpu)
	took := seconds(func() { mb = float64(read(d.daemon)) / 1e6 })
	bytes, gets := d.reads()
	d.b.ReportMetric((bytes-bytesBefore)/1e6/mb, "fetched/delivered")
	d.b.ReportMetric((gets-getsBefore)/mb, "GETs/MB")
	d.b.ReportMetric(1000*(d.metric(cpu)-cpuBefore)/mb, "CPU-ms/MB")
	d.b.ReportMetric(mb/took, "MB/s")
	if d.pid != 0 {
		d.reportPeakRSS()
	}
}

// BenchmarkBesideRelease compares WPD_BINARY with WPD_RELEASED_BINARY: at reading one log after a
// restart, at wpd read of a compressed topic, at writing, and at following logs while they are written.
func BenchmarkBesideRelease(b *testing.B) {
	both := func(b *testing.B, prepare func(restartable) func(int) float64) {
		inTurns(b, "MB/s", prepare(limitedNode(b, "WPD_BINARY")), prepare(limitedNode(b, "WPD_RELEASED_BINARY")))
	}
	for _, load := range replayLoads {
		b.Run("one/"+load.name, func(b *testing.B) {
			both(b, func(start restartable) func(int) float64 {
				read := filled(b, start, load.fill, 1)
				return func(int) float64 {
					d, stop := start(0)
					defer stop()
					bytes := 0
					took := seconds(func() { bytes = read(d.daemon) })
					return float64(bytes) / 1e6 / took
				}
			})
		})
	}
	for name, codec := range map[string]kgo.CompressionCodec{"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression()} {
		b.Run("command/"+name, func(b *testing.B) {
			both(b, func(start restartable) func(int) float64 {
				d, stop := start(0)
				b.Cleanup(stop)
				return readCommandSpeed(d, codec)
			})
		})
	}
	for name, speed := range map[string]func(*daemon) func(int) float64{"kafka": produceSpeed, "go": appendSpeed} {
		b.Run("write/"+name, func(b *testing.B) {
			both(b, func(start restartable) func(int) float64 {
				d, stop := start(0)
				b.Cleanup(stop)
				return speed(d.daemon)
			})
		})
	}
	for _, n := range []int{1, 100} {
		b.Run(fmt.Sprint("tailing/", n), func(b *testing.B) {
			both(b, func(start restartable) func(int) float64 {
				d, stop := start(0)
				b.Cleanup(stop)
				logs, writers := createLogs(d.daemon, n)
				return func(int) float64 { return tailingSpeed(b.Context(), b, logs, writers) }
			})
		})
	}
}

// readCommandSpeed fills a topic with compressed JSON. The result runs wpd read on it, and returns MB/s.
func readCommandSpeed(d replayNode, codec kgo.CompressionCodec) func(int) float64 {
	b, values := d.b, jsonValues()
	d.topic("t", 1, "bucket")
	producer, err := kgo.NewClient(kgo.SeedBrokers(d.kafka), kgo.ProducerBatchCompression(codec), kgo.DefaultProduceTopic("t"))
	require.NoError(b, err)
	defer producer.Close()
	records, result := replayBytes(b)/len(values[0]), kgo.AbortingFirstErrPromise(producer)
	for i := range records {
		producer.Produce(b.Context(), kgo.SliceRecord(values[i%len(values)]), result.Promise())
	}
	require.NoError(b, result.Err())
	return func(int) float64 {
		return float64(records*len(values[0])) / 1e6 / seconds(func() { require.NoError(b, d.command("read", "t").Run()) })
	}
}

// tailingSpeed appends one entry to each log, and the next once a follower has received it. It returns MB/s.
func tailingSpeed(ctx context.Context, b *testing.B, logs []*wpd.Log, writers []*wpd.Writer) float64 {
	each := max(2000/len(logs), 200)
	g, ctx := errgroup.WithContext(ctx)
	return float64(each*len(logs)*len(replayEntry)) / 1e6 / seconds(func() {
		for i, log := range logs {
			g.Go(func() error {
				r, err := log.Reader(ctx, wpd.Tail, wpd.Follow())
				if err != nil {
					return err
				}
				defer r.Close()
				for range each {
					writers[i].AppendAsync(ctx, wpd.Entry{Data: replayEntry})
					if _, err := r.Next(ctx); err != nil {
						return err
					}
				}
				return nil
			})
		}
		require.NoError(b, g.Wait())
	})
}
