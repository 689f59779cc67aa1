package clienttest

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/service/subscriptions"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// These tests give the figures of subscriptions in docs/reference/benchmarks.md, on fake time and the model of S3.

var (
	kibibyte = make([]byte, 1024)
	// shardOfS is the log that stores the subscriptions with the name "s".
	shardOfS = fmt.Sprintf("$subscriptions/%02d", subscriptions.ShardOf("s"))
)

func doNothing(context.Context, wpd.Job) error { return nil }

// startWorkers starts the 16 workers that each figure has.
func startWorkers(t *testing.T, s *wpd.Subscription, handle handler) (stop func()) {
	var stops []func()
	for range 16 {
		stops = append(stops, startWorker(t, s, wpd.WorkOptions{}, handle))
	}
	return func() {
		var stopping sync.WaitGroup
		for _, stop := range stops {
			stopping.Go(stop)
		}
		stopping.Wait()
	}
}

// cloudCluster has the default settings of a bucket.
func cloudCluster(t *testing.T, nodes int) *testcluster.Cluster {
	defaults := func(_ int, raw blobstore.Raw, o *blobstore.Options) blobstore.Raw {
		*o = blobstore.Options{}
		return raw
	}
	return testcluster.New(t, nodes, testcluster.WithStore(blobtest.LikeS3(blobtest.NewMem(), 1)), testcluster.WithNodeStore(defaults))
}

// cloudNode opens a node whose requests are counted.
func cloudNode(t *testing.T, c node.Config) (*node.Node, *blobtest.Faults) {
	store := blobtest.NewFaults(blobtest.LikeS3(blobtest.NewMem(), 1))
	bucket := blobstore.New(store, blobstore.Options{})
	c.Store = bucket
	n, err := node.Open(t.Context(), c)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, errors.Join(n.Close(), bucket.Close())) })
	return n, store
}

func newWriter(t *testing.T, c *wpd.Client, name string) (*wpd.Log, *wpd.Writer) {
	log, err := c.Create(t.Context(), name, wpd.LogConfig{})
	require.NoError(t, err)
	w, err := log.Writer(t.Context())
	require.NoError(t, err)
	return log, w
}

func TestFigureDelayOfAnIdleWorker(t *testing.T) {
	for name, source := range map[string]wpd.Source{"log": wpd.OfLog("a/0"), "prefix": wpd.OfPrefix("a/")} {
		for _, nodes := range testenv.Cases([]int{3}, []int{1, 3}) {
			t.Run(fmt.Sprint(name, "/", nodes, " nodes"), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					c := cloudCluster(t, nodes)
					_, w := newWriter(t, c.Client(), "a/0")
					arrived := make(chan time.Time, 1)
					startWorkers(t, c.Dial("workers").Subscription("s", source), func(context.Context, wpd.Job) error {
						arrived <- time.Now()
						return nil
					})
					delay := func() time.Duration {
						time.Sleep(500 * time.Millisecond)
						_, err := w.Append(t.Context(), kibibyte)
						require.NoError(t, err)
						acknowledged := time.Now()
						return (<-arrived).Sub(acknowledged)
					}
					var delays []time.Duration
					for i := range nodes { // the log's writer is the coordinator for only a part of the time
						_, err := c.Node(0).Node().MoveLog(t.Context(), "a/0", c.Node(i).Name)
						require.NoError(t, err)
						delay() // it includes the move
						for range testenv.Pick(30, 1500) / nodes {
							delays = append(delays, delay())
						}
					}
					slices.Sort(delays)
					percentile := func(p int) time.Duration { return delays[len(delays)*p/100] }
					t.Logf("p50 %v, p99 %v, longest %v", percentile(50), percentile(99), slices.Max(delays))
					require.LessOrEqual(t, percentile(testenv.Pick(80, 99)), 300*time.Millisecond)
				})
			})
		}
	}
}

// consumer consumes a log until the test ends, and counts the entries.
type consumer func(t *testing.T, c *wpd.Client, log *wpd.Log, consumed *atomic.Int64)

func withWorkers(t *testing.T, c *wpd.Client, log *wpd.Log, consumed *atomic.Int64) {
	startWorkers(t, c.Subscription("s", wpd.OfLog(log.Name())), func(context.Context, wpd.Job) error {
		consumed.Add(1)
		return nil
	})
}

// withCursor commits as soon as it has read an entry and the last commit has returned.
func withCursor(t *testing.T, _ *wpd.Client, log *wpd.Log, consumed *atomic.Int64) {
	ctx := t.Context()
	r, err := log.CursorReader(ctx, "c", wpd.Earliest, wpd.Follow())
	require.NoError(t, err)
	unlessEnded := func(err error) {
		if ctx.Err() == nil {
			assert.NoError(t, err)
		}
	}
	moved := make(chan struct{}, 1)
	var running sync.WaitGroup
	running.Go(func() {
		defer close(moved)
		for {
			if _, err := r.Next(ctx); err != nil {
				unlessEnded(err)
				return
			}
			consumed.Add(1)
			select {
			case moved <- struct{}{}:
			default:
			}
		}
	})
	running.Go(func() {
		for range moved {
			unlessEnded(r.CommitTo(ctx, wpd.LSN(consumed.Load()+1)))
		}
	})
	t.Cleanup(func() {
		running.Wait()
		require.NoError(t, r.Close())
	})
}

// putsPerSecond appends at a rate, and counts all PUTs of the node. consume may be nil.
func putsPerSecond(t *testing.T, rate int, consume consumer) (puts float64) {
	const every = 10 * time.Millisecond
	length := testenv.Pick(5*time.Second, time.Minute)
	bubble.Test(t, func(t *testing.T) {
		n, store := cloudNode(t, node.Config{Jobs: jobs.Held()})
		log, w := newWriter(t, n.Client(), "a")
		var consumed atomic.Int64
		if consume != nil {
			consume(t, n.Client(), log, &consumed)
		}
		appended := 0
		run := func(d time.Duration) {
			for range d / every {
				for range rate / int(time.Second/every) {
					w.AppendAsync(t.Context(), wpd.Entry{Data: kibibyte})
					appended++
				}
				time.Sleep(every)
			}
		}
		run(3 * time.Second) // the budget's savings are spent by then
		before := store.Count(blobtest.Create)
		run(length)
		puts = float64(store.Count(blobtest.Create)-before) / length.Seconds()
		require.NoError(t, w.Close())
		if consume != nil {
			time.Sleep(time.Second)
			require.EqualValues(t, appended, consumed.Load(), "the consumer has kept up")
		}
	})
	return puts
}

func TestFigurePUTsOfWorkers(t *testing.T) {
	for _, rate := range testenv.Cases([]int{100}, []int{100, 5000}) {
		alone := putsPerSecond(t, rate, nil)
		cursor := putsPerSecond(t, rate, withCursor)
		workers := putsPerSecond(t, rate, withWorkers)
		t.Logf("%d entries a second: %.1f PUTs a second alone, %.1f with a cursor, %.1f with workers", rate, alone, cursor, workers)
		assert.LessOrEqual(t, workers, cursor*1.1, "the tenth is for the model's chance")
	}
}

func TestFigurePauseAfterTheCoordinatorsKill(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := cloudCluster(t, 3)
		_, w := newWriter(t, c.Client(), "a")
		var mu sync.Mutex
		var last time.Time
		var longest time.Duration
		startWorkers(t, c.Dial("workers").Subscription("s", wpd.OfLog("a")), func(context.Context, wpd.Job) error {
			mu.Lock()
			defer mu.Unlock()
			longest = max(longest, time.Since(last))
			last = time.Now()
			return nil
		})
		// pause appends 20 entries a second, and returns the longest time without a delivery.
		pause := func(length time.Duration) time.Duration {
			mu.Lock()
			longest = 0
			last = time.Now()
			mu.Unlock()
			for range length / (50 * time.Millisecond) {
				w.AppendAsync(t.Context(), wpd.Entry{Data: kibibyte})
				time.Sleep(50 * time.Millisecond)
			}
			mu.Lock()
			defer mu.Unlock()
			return max(longest, time.Since(last))
		}
		var pauses []time.Duration
		for i := range testenv.Pick(1, 21) {
			pause(3 * time.Second)
			victim := i % 3
			c.Await("the move of the shard", func() bool {
				_, err := c.Node(victim).Node().MoveLog(t.Context(), shardOfS, c.Node(victim).Name)
				return err == nil
			})
			pause(3 * time.Second)
			c.Kill(victim)
			pauses = append(pauses, pause(8*time.Second))
			c.Start(victim)
			c.AwaitReady()
		}
		require.NoError(t, w.Close())
		slices.Sort(pauses)
		t.Logf("median %v, longest %v", pauses[len(pauses)/2], slices.Max(pauses))
		require.LessOrEqual(t, pauses[len(pauses)/2], 5*time.Second)
	})
}

// createLogs creates logs under "a/" with so many entries each.
func createLogs(t *testing.T, c *wpd.Client, logs, entries int) {
	batch := slices.Repeat([]wpd.Entry{{Data: kibibyte}}, entries)
	var g errgroup.Group
	g.SetLimit(500)
	for i := range logs {
		g.Go(func() error {
			_, err := c.AppendIf(t.Context(), fmt.Sprint("a/", i), wpd.Conditional{Entries: batch, IfTail: 1, ID: "first", Create: &wpd.LogConfig{}})
			return err
		})
	}
	require.NoError(t, g.Wait())
}

// fails makes every 30th log fail.
func fails(job wpd.Job) bool { return job.LogID%30 == 0 }

// drain returns how long workers take from the start until they have handled so many entries without a failure.
func drain(t *testing.T, s *wpd.Subscription, entries int, failing bool) time.Duration {
	_, err := s.Reset(t.Context(), wpd.ResetOptions{Start: "earliest"})
	require.NoError(t, err)
	var done atomic.Int64
	all := make(chan struct{})
	began := time.Now()
	defer startWorkers(t, s, func(_ context.Context, job wpd.Job) error {
		if failing && fails(job) {
			return errors.New("this log's entries always fail")
		}
		if done.Add(1) == int64(entries) {
			close(all)
		}
		return nil
	})()
	<-all
	return time.Since(began)
}

// countFailing counts the logs that fail.
func countFailing(t *testing.T, c *wpd.Client) (n int) {
	for info, err := range c.Logs(t.Context(), "a/") {
		require.NoError(t, err)
		if fails(wpd.Job{LogID: info.ID}) {
			n++
		}
	}
	return n
}

func TestFigureFailingLogsHoldUpNoOthers(t *testing.T) {
	const entries = 3
	logs := testenv.Pick(300, 30_000)
	bubble.Test(t, func(t *testing.T) {
		n, _ := cloudNode(t, node.Config{Jobs: jobs.Held()})
		createLogs(t, n.Client(), logs, entries)
		healthy := logs - countFailing(t, n.Client())
		s := n.Client().Subscription("s", wpd.OfPrefix("a/"))
		drain(t, s, logs*entries, false) // it fills the caches
		var ratios []float64
		for range testenv.Pick(5, 9) {
			without := float64(logs*entries) / drain(t, s, logs*entries, false).Seconds()
			with := float64(healthy*entries) / drain(t, s, healthy*entries, true).Seconds()
			t.Logf("%.0f entries a second without failures, %.0f beside %d failing logs", without, with, logs-healthy)
			ratios = append(ratios, with/without)
		}
		slices.Sort(ratios)
		t.Logf("ratio %.2f", ratios[len(ratios)/2])
		require.GreaterOrEqual(t, ratios[len(ratios)/2], testenv.Pick(0.2, 0.8), "a small run lasts a few PUTs, whose times vary")
	})
}

func heapBytes() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// shardInfo describes the log that stores the subscription.
func shardInfo(t *testing.T, n *node.Node) wpd.LogInfo {
	var id fragment.LogID
	node.MemberOf(n).View(func(s *fsm.State) {
		log, _ := s.LogByName(shardOfS)
		id = log.ID
	})
	info, err := n.Client().Service().Info(t.Context(), id, 0)
	require.NoError(t, err)
	return info
}

// The state follows the failing logs, and neither the others nor the backlog of a log.
func TestFigureStateOfFailingLogs(t *testing.T) {
	type size struct{ logs, entries int }
	for _, size := range testenv.Cases([]size{{300, 20}}, []size{{30_000, 1}, {30_000, 10}, {300_000, 1}}) {
		t.Run(fmt.Sprint(size.logs, " logs of ", size.entries), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				n, _ := cloudNode(t, node.Config{Jobs: jobs.Held()})
				createLogs(t, n.Client(), size.logs, size.entries)
				failing := countFailing(t, n.Client())
				s := n.Client().Subscription("s", wpd.OfPrefix("a/"))
				drain(t, s, (size.logs-failing)*size.entries, true)
				// The failing entries keep coming until a snapshot has replaced the changes of the others.
				stop := startWorkers(t, s, func(context.Context, wpd.Job) error { return errors.New("this log's entries always fail") })
				time.Sleep(5 * time.Minute)
				_, err := n.Client().RunGC(t.Context())
				require.NoError(t, err)
				info, err := s.Info(t.Context())
				require.NoError(t, err)
				require.EqualValues(t, failing, info.Pending)
				shard := shardInfo(t, n)
				stored := shard.Bytes - shard.TrimmedBytes

				memory := heapBytes()
				stop()
				require.NoError(t, s.Delete(t.Context()))
				memory -= heapBytes()
				t.Logf("%d failing logs: %d KiB of memory, %d KiB stored", failing, memory>>10, stored>>10)
				require.Less(t, stored, uint64(64<<10+failing<<10))
			})
		})
	}
}

func TestFigureIdleSubscriptionMakesNoRequests(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		metrics := prometheus.NewRegistry()
		n, store := cloudNode(t, node.Config{Jobs: jobs.Held(), Registerer: metrics, DataDir: t.TempDir(), NoSync: true})
		createLogs(t, n.Client(), 3, 1)
		requestsIn := func(d time.Duration) int {
			before := store.Count(blobtest.Any)
			for range d / time.Minute {
				time.Sleep(time.Minute)
				_, err := metrics.Gather()
				require.NoError(t, err)
			}
			return store.Count(blobtest.Any) - before
		}
		stopLog := startWorkers(t, n.Client().Subscription("s", wpd.OfLog("a/0")), doNothing)
		stopPrefix := startWorkers(t, n.Client().Subscription("s", wpd.OfPrefix("a/")), doNothing)
		require.Positive(t, requestsIn(2*time.Minute))
		length := testenv.Pick(10*time.Minute, time.Hour)
		require.Zero(t, requestsIn(length), "with waiting workers")
		stopLog()
		stopPrefix()
		require.Zero(t, requestsIn(length), "without workers")
	})
}
