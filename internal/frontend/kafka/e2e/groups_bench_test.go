package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/service/groups"
)

// These benchmarks give the figures of docs/reference/benchmarks.md. Each runs once: use -benchtime 1x.

// daemons is three wpd processes on the loopback, with a bucket on the local disk.
type daemons struct {
	*testing.B
	binary, dir string
	flags       []string
	addrs       [3]map[string]string // by flag
	running     [3]*exec.Cmd
}

func startDaemons(b *testing.B, flags ...string) *daemons {
	d := &daemons{B: b, binary: os.Getenv("WPD_BINARY"), dir: b.TempDir()}
	if d.binary == "" {
		b.Skip("WPD_BINARY must name the wpd command")
	}
	var held []net.Listener
	for i := range d.addrs {
		d.addrs[i] = map[string]string{}
		for _, flag := range []string{"listen", "raft-listen", "gossip-listen", "http-listen", "kafka-listen"} {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			require.NoError(b, err)
			d.addrs[i][flag], held = l.Addr().String(), append(held, l)
		}
	}
	for _, l := range held {
		require.NoError(b, l.Close())
	}
	d.flags = append(flags, "--bucket=file://"+d.dir+"/objects", "--bootstrap-expect=3", "--log-level=error", "--join="+strings.Join(d.all("gossip-listen"), ","))
	for i := range d.running {
		b.Cleanup(func() { d.kill(i) })
		d.start(i)
	}
	d.await()
	d.wpd("topic", "create", "t", "--partitions", "1000")
	return d
}

func (d *daemons) all(flag string) []string {
	return []string{d.addrs[0][flag], d.addrs[1][flag], d.addrs[2][flag]}
}

func (d *daemons) start(i int) {
	name := fmt.Sprint("n", i)
	cmd := exec.Command(d.binary, append([]string{"serve", "--node-id", name, "--data-dir", filepath.Join(d.dir, name)}, d.flags...)...)
	for flag, addr := range d.addrs[i] {
		cmd.Args = append(cmd.Args, "--"+flag, addr)
	}
	cmd.Env, cmd.Stderr = []string{}, os.Stderr
	require.NoError(d, cmd.Start())
	d.running[i] = cmd
}

func (d *daemons) kill(i int) {
	if cmd := d.running[i]; cmd != nil {
		require.NoError(d, cmd.Process.Kill())
		_ = cmd.Wait() // it was killed
		d.running[i] = nil
	}
}

func (d *daemons) await() {
	for _, addr := range d.all("listen") {
		d.wpd("health", "--wait", "60s", "--addr", addr)
	}
}

func (d *daemons) wpd(args ...string) {
	cmd := exec.Command(d.binary, args...)
	cmd.Env = []string{"HOME=" + d.dir, "WPD_ADDR=" + strings.Join(d.all("listen"), ",")}
	out, err := cmd.CombinedOutput()
	require.NoError(d, err, "%s", out)
}

func (d *daemons) client(opts ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(opts, kgo.SeedBrokers(d.all("kafka-listen")...))...)
	require.NoError(d, err)
	d.Cleanup(c.Close)
	return c
}

// metric sums the series of a node that match a pattern.
func (d *daemons) metric(i int, pattern string) (sum float64) {
	resp, err := http.Get("http://" + d.addrs[i]["http-listen"] + "/metrics")
	require.NoError(d, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(d, err)
	series := regexp.MustCompile(`(?m)^`+pattern+`.* (\S+)$`).FindAllSubmatch(text, -1)
	require.NotEmpty(d, series, pattern)
	for _, m := range series {
		x, err := strconv.ParseFloat(string(m[1]), 64)
		require.NoError(d, err)
		sum += x
	}
	return sum
}

func commitOffset(ctx context.Context, c kmsg.Requestor, group string, offset int64) error {
	req := (&member{group: group, generation: -1}).commitRequest("t", "", offset)
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

func medianSeconds(all []time.Duration) float64 {
	return slices.Sorted(slices.Values(all))[len(all)/2].Seconds()
}

// Each of 1,000 groups commits once a second, at its own moment.
func BenchmarkManyGroups(b *testing.B) {
	const groups, warmup, seconds = 1000, 12, 15
	for _, journal := range []bool{false, true} {
		b.Run(fmt.Sprint("journal=", journal), func(b *testing.B) {
			d := startDaemons(b, fmt.Sprint("--kafka-group-journal=", journal))
			var clients []*kgo.Client
			for range 50 {
				clients = append(clients, d.client())
			}
			var wg sync.WaitGroup
			began, took := time.Now(), make([]time.Duration, groups*seconds)
			for i := range groups {
				wg.Go(func() {
					for n := range warmup + seconds {
						due := began.Add(time.Duration(n)*time.Second + time.Duration(i)*time.Second/groups)
						time.Sleep(time.Until(due))
						if assert.NoError(b, commitOffset(b.Context(), clients[i%len(clients)], fmt.Sprint("g", i), int64(n))); n >= warmup {
							took[i*seconds+n-warmup] = time.Since(due)
						}
					}
				})
			}
			var counts [2][4]float64 // each node's creates, and Raft's commits
			for at, second := range []time.Duration{warmup, warmup + seconds} {
				time.Sleep(time.Until(began.Add(second * time.Second)))
				for i := range 3 {
					counts[at][i] = d.metric(i, `wpd_blobstore_requests_total\{op="create"`)
				}
				counts[at][3] = d.metric(0, "wpd_cluster_commits_total")
			}
			wg.Wait()
			rate := func(i int) float64 { return (counts[1][i] - counts[0][i]) / seconds }
			b.ReportMetric(max(rate(0), rate(1), rate(2)), "creates/s/node")
			b.ReportMetric(rate(3), "raft-commits/s")
			b.ReportMetric(medianSeconds(took), "commit-p50-s")
		})
	}
}

// One group commits without a pause: alone, and beside four others that do so at the same node.
func BenchmarkCommitBesideBusyGroups(b *testing.B) {
	for _, shards := range []int{5, 1} {
		b.Run(fmt.Sprint("shards=", shards), func(b *testing.B) {
			d := startDaemons(b)
			var commits []func() time.Duration
			for i := 0; len(commits) < 5; i++ {
				name := fmt.Sprint("g", i)
				if groups.ShardOf(name) != len(commits)%shards {
					continue
				}
				c, offset := d.client(), int64(0)
				require.NoError(b, commitOffset(b.Context(), c, name, offset))
				d.wpd("cluster", "move", shardLog(name), "n0")
				commits = append(commits, func() time.Duration {
					began := time.Now()
					offset++
					assert.NoError(b, commitOffset(b.Context(), c, name, offset))
					return time.Since(began)
				})
			}
			run := func(n int) float64 {
				var wg sync.WaitGroup
				took, end := make([][]time.Duration, n), time.Now().Add(400*time.Millisecond)
				for i := range n {
					wg.Go(func() {
						for len(took[i]) == 0 || time.Now().Before(end) {
							took[i] = append(took[i], commits[i]())
						}
					})
				}
				wg.Wait()
				return medianSeconds(took[0])
			}
			run(5)
			var alone, ratios []float64
			for round := range 7 {
				alone = append(alone, run(1))
				ratios = append(ratios, run(5)/alone[round])
			}
			b.ReportMetric(slices.Sorted(slices.Values(alone))[3], "alone-s")
			b.ReportMetric(slices.Sorted(slices.Values(ratios))[3], "beside/alone")
		})
	}
}

// lastJoin notes when a client last sent a JoinGroup request.
type lastJoin struct{ atomic.Int64 }

func (l *lastJoin) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == kmsg.JoinGroup.Int16() {
		l.Store(time.Now().UnixNano())
	}
}

// The time from the last JoinGroup request until all 100 members have their partitions.
func BenchmarkRebalance(b *testing.B) {
	const members = 100
	d := startDaemons(b)
	var joined lastJoin
	var assigned, partitions, done atomic.Int64
	var all []*kgo.Client
	for range members {
		count := func(sign int64) func(context.Context, *kgo.Client, map[string][]int32) {
			return func(_ context.Context, _ *kgo.Client, of map[string][]int32) {
				done.Store(time.Now().UnixNano())
				partitions.Add(sign * int64(len(of["t"])))
				assigned.Add(sign * min(int64(len(of["t"])), 1))
			}
		}
		all = append(all, d.client(kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.Balancers(kgo.RangeBalancer()), kgo.WithHooks(&joined),
			kgo.OnPartitionsAssigned(count(1)), kgo.OnPartitionsRevoked(count(-1))))
	}
	var took []time.Duration
	for round, last := 0, int64(0); round <= 5; round++ {
		require.Eventually(b, func() bool {
			return joined.Load() > last && assigned.Load() == members && partitions.Load() == 1000 && done.Load() > joined.Load()
		}, time.Minute, 10*time.Millisecond)
		if last = joined.Load(); round > 0 {
			took = append(took, time.Duration(done.Load()-last))
		}
		time.Sleep(time.Second)
		for _, c := range all { // a follower's join starts nothing, so the leader must be among them
			c.ForceRebalance()
		}
	}
	b.ReportMetric(medianSeconds(took), "median-s")
	b.ReportMetric(slices.Max(took).Seconds(), "max-s")
}

// The take-over is the time until a partition of the killed node takes a record again.
func BenchmarkKillCoordinator(b *testing.B) {
	d, ctx := startDaemons(b), b.Context()
	soon := []kgo.Opt{kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }), kgo.MetadataMinAge(100 * time.Millisecond), kgo.RequestRetries(1000)}
	producer, consumer := d.client(append(soon, kgo.RecordPartitioner(kgo.ManualPartitioner()))...), d.client(soon...)
	produce := func() error { return producer.ProduceSync(ctx, &kgo.Record{Topic: "t"}).FirstErr() }
	// franz-go forgets a dead coordinator only when it refreshes its metadata, so each attempt asks.
	var at int
	commit := func(offset int64) {
		for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
			found, err := (&kmsg.FindCoordinatorRequest{CoordinatorKey: "g"}).RequestWith(ctx, consumer)
			if err == nil {
				err = kerr.ErrorForCode(found.ErrorCode)
			}
			if err == nil {
				next := slices.Index(d.all("kafka-listen"), fmt.Sprintf("%s:%d", found.Host, found.Port))
				if err = commitOffset(ctx, consumer.Broker(int(found.NodeID)), "g", offset); err == nil {
					at = next
					return
				}
			}
			require.Less(b, time.Since(began), 20*time.Second, err)
		}
	}
	var takeOver, later []time.Duration
	for round := range int64(5) {
		commit(2 * round)
		dead := at
		d.wpd("cluster", "move", "t~0", fmt.Sprint("n", at))
		require.NoError(b, produce())

		d.kill(at)
		killed := time.Now()
		var wg sync.WaitGroup
		wg.Go(func() {
			assert.NoError(b, produce())
			takeOver = append(takeOver, time.Since(killed))
		})
		commit(2*round + 1)
		committed := time.Since(killed)
		wg.Wait()
		later = append(later, committed-takeOver[round])
		d.start(dead)
		d.await()
	}
	b.ReportMetric(medianSeconds(takeOver), "take-over-s")
	b.ReportMetric(medianSeconds(later), "later-median-s")
	b.ReportMetric(slices.Max(later).Seconds(), "later-max-s")
}
