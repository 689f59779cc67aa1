package testcluster

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
)

// linkBound is how long after the start of a fault of a node's link its logs may stall.
const linkBound = 15 * time.Second

// linked is a steady cluster whose nodes each have a link to the store. At first the links have no limits.
type linked struct {
	*steady
	links []*cloudmodel.Link
}

func inLinked(t *testing.T, nodes int, script func(x *linked)) {
	t.Helper()
	links := make([]*cloudmodel.Link, nodes)
	addLink := func(i int, c *node.Config) {
		links[i] = cloudmodel.NewLink(c.Store.Raw(), cloudmodel.LinkShape{}, *seedFlag+uint64(i))
		c.Store = blobstore.New(links[i], blobstore.Options{Logger: c.Logger})
	}
	inSteady(t, steadySetup{nodes: nodes, pause: 250 * time.Millisecond, config: addLink}, func(x *steady) {
		script(&linked{steady: x, links: links})
	})
}

// logAt creates a log that node i writes.
func (x *linked) logAt(i int, client *wpd.Client, name string) *wpd.Log {
	x.Helper()
	log, err := client.Create(x.Context(), name, wpd.LogConfig{})
	require.NoError(x, err)
	_, err = x.Node(firstLeader).Node().MoveLog(x.Context(), name, x.Node(i).Name)
	require.NoError(x, err)
	return log
}

func randomBytes(n int) []byte {
	data := make([]byte, n)
	_, _ = rand.Read(data) // it never fails
	return data
}

// appendUntil runs producers that each append one entry at a time, until ctx ends. It returns the acknowledged bytes.
func (x *linked) appendUntil(ctx context.Context, log *wpd.Log, producers, size int, pause time.Duration) *atomic.Int64 {
	x.Helper()
	w, err := log.Writer(x.Context())
	require.NoError(x, err)
	entry := randomBytes(size)
	var acked atomic.Int64
	x.background.Go(func() {
		defer w.Close() //nolint:errcheck // the tests look at the acknowledged bytes
		var all sync.WaitGroup
		for range producers {
			all.Go(func() {
				for retry.Sleep(ctx, pause) == nil {
					if _, err := w.Append(ctx, entry); err == nil {
						acked.Add(int64(size))
					}
				}
			})
		}
		all.Wait()
	})
	return &acked
}

// replayUntil reads a log at node i from its start, until its end or that of ctx.
func (x *linked) replayUntil(ctx context.Context, i int, name string) {
	x.Helper()
	log, err := x.Node(i).Node().Client().Log(ctx, name)
	require.NoError(x, err)
	r, err := log.Reader(ctx, wpd.From(1))
	require.NoError(x, err)
	x.background.Go(func() {
		defer r.Close() //nolint:errcheck // it has only read
		var err error
		for err == nil {
			_, err = r.Next(ctx)
		}
		if ctx.Err() == nil && err != io.EOF {
			x.Errorf("replay %s: %v", name, err)
		}
	})
}

// coldLog fills a log that only the bystander has cached, and returns its name.
func (x *linked) coldLog(megabytes int) string {
	x.Helper()
	const name = "cold"
	w, err := x.logAt(bystander, x.Node(bystander).Node().Client(), name).Writer(x.Context())
	require.NoError(x, err)
	entry := randomBytes(500_000)
	for range 2 * megabytes {
		_, err := w.Append(x.Context(), entry)
		require.NoError(x, err)
	}
	require.NoError(x, w.Close())
	return name
}

func TestLoadCausesNoVerdict(t *testing.T) {
	t.Parallel()
	const span = 12 * time.Second
	for name, c := range map[string]struct {
		rate    int64
		writers []int
		replay  bool // at the follower
		variant bool
	}{
		"all write":                 {rate: 5e6, writers: []int{0, 1, 2}, variant: true},
		"one writes":                {rate: 2e6, writers: []int{follower}},
		"one writes on a slow link": {rate: 6e5, writers: []int{follower}, variant: true},
		"one replays":               {rate: 2e6, replay: true, variant: true},
		"one writes and replays":    {rate: 2e6, writers: []int{follower}, replay: true},
	} {
		t.Run(name, func(t *testing.T) {
			if c.variant {
				testenv.Slow(t)
			}
			inLinked(t, 3, func(x *linked) {
				var cold string
				if c.replay {
					cold = x.coldLog(30)
				}
				for _, link := range x.links {
					link.SetShape(cloudmodel.LinkShape{Up: c.rate, Down: c.rate, Queue: 1200 * time.Millisecond})
				}
				ctx, cancel := context.WithCancel(x.Context())
				defer cancel()
				before := x.links[follower].Counts()
				for _, i := range c.writers {
					x.appendUntil(ctx, x.logAt(i, x.Node(i).Node().Client(), fmt.Sprintf("bulk-%d", i)), 32, 500_000, 0)
				}
				if c.replay {
					x.replayUntil(ctx, follower, cold)
				}
				time.Sleep(span)
				after := x.links[follower].Counts()
				cancel()
				for _, link := range x.links {
					link.SetShape(cloudmodel.LinkShape{})
				}
				require.Zero(x, x.total(verdictsTotal))
				half := c.rate * int64(span/time.Second) / 2
				if len(c.writers) > 0 {
					require.Greater(x, after.Up-before.Up, half, "the writer has filled the link")
				}
				if c.replay {
					require.Greater(x, after.Down-before.Down, half, "the replay has filled the link")
				}
			})
		})
	}
}

// In both cases the node moves over 1 MB/s, each of its requests takes about 2 s, and so little is in flight that it
// does not measure its link.
func TestSlowRouteIsToldFromFullLink(t *testing.T) {
	t.Parallel()
	const span = 30 * time.Second
	load := func(ctx context.Context, x *linked) *atomic.Int64 {
		return x.appendUntil(ctx, x.logAt(follower, x.Client(), "large"), 32, 100_000, 250*time.Millisecond)
	}
	t.Run("slow route", func(t *testing.T) {
		inLinked(t, 4, func(x *linked) {
			ctx, cancel := context.WithCancel(x.Context())
			defer cancel()
			load(ctx, x)
			time.Sleep(time.Second)
			began := time.Now()
			end := slowBucket(x.steady, follower)
			time.Sleep(span)
			verdict := x.verdicts(bystander)[x.Node(follower).Name]
			require.Equal(x, health.Bucket, verdict.Cause)
			x.Logf("the verdict came after %v", verdict.Since.Sub(began))
			require.Zero(x, x.logsOf(follower, bystander))
			cancel()
			end()
			x.Await("the verdict to end", func() bool { return len(x.verdicts(bystander)) == 0 })
			x.checkLedger()
		})
	})
	t.Run("full link", func(t *testing.T) {
		inLinked(t, 4, func(x *linked) {
			ctx, cancel := context.WithCancel(x.Context())
			defer cancel()
			const rate = 1_500_000
			x.links[follower].SetShape(cloudmodel.LinkShape{Up: rate, Down: rate, Queue: 1200 * time.Millisecond})
			defer x.links[follower].SetShape(cloudmodel.LinkShape{})
			acked := load(ctx, x)
			time.Sleep(5 * time.Second) // the first upload is hedged
			acked.Store(0)
			time.Sleep(span)
			began := time.Now()
			time.Sleep(span)
			require.Zero(x, x.total(verdictsTotal))
			require.Greater(x, x.longestPause(began), time.Second, "the queue has lasted")
			require.Greater(x, float64(acked.Load()), 0.8*rate*2*span.Seconds(), "the checks have cost little of the link")
		})
	})
}

// The faults of a link that small requests, or most requests, do not notice.
var (
	wrongMTU     = cloudmodel.LinkShape{UploadBytesMax: 8000}
	crawlingLink = cloudmodel.LinkShape{Up: 100_000, Down: 100_000, Queue: 200 * time.Millisecond}
	lossyLink    = cloudmodel.LinkShape{Hung: 0.3}
)

// degrade gives node i a log with 400 kB/s, and then a fault of its link. The caller must end ctx.
func (x *linked) degrade(ctx context.Context, i int, shape cloudmodel.LinkShape) {
	x.Helper()
	x.appendUntil(ctx, x.logAt(i, x.Client(), "large"), 8, 16_000, 250*time.Millisecond)
	time.Sleep(time.Second)
	x.links[i].SetShape(shape)
}

func TestLogsLeaveNodeWithBadLink(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		shape   cloudmodel.LinkShape
		sick    int
		replay  bool
		variant bool
	}{
		"wrong MTU":                 {shape: wrongMTU, sick: follower},
		"wrong MTU at the leader":   {shape: wrongMTU, sick: firstLeader, variant: true},
		"wrong MTU beside a replay": {shape: cloudmodel.LinkShape{UploadBytesMax: 8000, Down: 1e6}, sick: follower, replay: true, variant: true},
		"crawls":                    {shape: crawlingLink, sick: follower},
		"crawls without a vote":     {shape: crawlingLink, sick: 3, variant: true},
		"loses requests":            {shape: lossyLink, sick: follower},
	} {
		t.Run(name, func(t *testing.T) {
			if c.variant {
				testenv.Slow(t)
			}
			inLinked(t, 4, func(x *linked) {
				ctx, cancel := context.WithCancel(x.Context())
				defer cancel()
				defer x.links[c.sick].SetShape(cloudmodel.LinkShape{})
				var cold string
				if c.replay {
					cold = x.coldLog(15)
				}
				x.degrade(ctx, c.sick, c.shape)
				began := time.Now()
				if c.replay {
					replaying, stop := context.WithTimeout(ctx, linkBound-3*time.Second)
					defer stop()
					x.replayUntil(replaying, c.sick, cold)
				}
				time.Sleep(linkBound)
				throughout(linkBound, func() { // longer than a probation
					verdicts := x.verdicts(bystander)
					require.Equal(x, []string{x.Node(c.sick).Name}, slices.Collect(maps.Keys(verdicts)))
					require.Equal(x, health.Bucket, verdicts[x.Node(c.sick).Name].Cause)
					require.Zero(x, x.logsOf(c.sick, bystander))
				})
				slow := x.slowUntil(began)
				x.Logf("the verdict came after %v, and appends were slow until %v", x.verdicts(bystander)[x.Node(c.sick).Name].Since.Sub(began), slow)
				require.LessOrEqual(x, slow, linkBound)

				cancel()
				x.links[c.sick].SetShape(cloudmodel.LinkShape{})
				x.Await("the verdict to end", func() bool { return len(x.verdicts(bystander)) == 0 })
				x.checkLedger()
			})
		})
	}
}

func TestNothingMovesIfAllLinksAreBad(t *testing.T) {
	t.Parallel()
	for name, shape := range map[string]cloudmodel.LinkShape{
		"wrong MTU": wrongMTU, "crawl": crawlingLink, "lose many requests": lossyLink, "lose some requests": {Hung: 0.1},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "lose many requests" {
				testenv.Slow(t)
			}
			inLinked(t, 4, func(x *linked) {
				ctx, cancel := context.WithCancel(x.Context())
				defer cancel()
				began := time.Now()
				x.degrade(ctx, follower, shape)
				for _, link := range x.links {
					link.SetShape(shape)
				}
				time.Sleep(2 * linkBound)
				cancel()
				for _, link := range x.links {
					link.SetShape(cloudmodel.LinkShape{})
				}
				require.Zero(x, x.total(verdictsTotal))
				require.Greater(x, x.longestPause(began), slowAppend/3, "the fault has slowed appends")
			})
		})
	}
}

// The command begins before the verdict, when the node cannot make its accepted batches durable.
func TestOperatorMovesLogsOffNodeWithBadLink(t *testing.T) {
	t.Parallel()
	for name, command := range map[string]func(context.Context, *linked) error{
		"move": func(ctx context.Context, x *linked) error {
			_, err := x.Node(firstLeader).Node().MoveLog(ctx, "large", x.Node(bystander).Name)
			return err
		},
		"drain": func(ctx context.Context, x *linked) error {
			return x.Node(firstLeader).Node().DrainNode(ctx, x.Node(follower).Name, func(uint64) error { return nil })
		},
	} {
		t.Run(name, func(t *testing.T) {
			inLinked(t, 4, func(x *linked) {
				ctx, cancel := context.WithTimeout(x.Context(), linkBound)
				defer cancel()
				defer x.links[follower].SetShape(cloudmodel.LinkShape{})
				x.degrade(ctx, follower, wrongMTU)
				x.Await("an upload to hang", func() bool { return x.links[follower].Counts().Hung > 0 })
				require.NoError(x, command(ctx, x))
				x.Await("another writer", func() bool { return x.Writer("large") >= 0 })
				require.NotEqual(x, follower, x.Writer("large"))
			})
		})
	}
}

func TestNodesWithoutVoteWitness(t *testing.T) {
	t.Parallel()
	inSteady(t, steadySetup{nodes: 6, pause: 500 * time.Millisecond}, func(x *steady) {
		nodes, err := x.Node(firstLeader).Node().Nodes(x.Context())
		require.NoError(x, err)
		var cut, well []int
		for i, n := range nodes {
			if n.GetRole() == "voter" {
				cut = append(cut, i)
			} else if i != firstLeader {
				well = append(well, i)
			}
		}
		require.Len(x, cut, 2)
		began := time.Now()
		x.Net.Partition(Stalled, x.Names(cut...), []string{StoreHost})
		time.Sleep(linkBound)
		require.ElementsMatch(x, x.Names(cut...), slices.Collect(maps.Keys(x.verdicts(firstLeader))))
		require.LessOrEqual(x, x.slowUntil(began), sickBound)
		for _, i := range []int{well[0], cut[0]} {
			ctx, cancel := context.WithTimeout(x.Context(), linkBound)
			require.NoError(x, x.Node(firstLeader).Node().DrainNode(ctx, x.Node(i).Name, func(uint64) error { return nil }))
			cancel()
		}
		x.Net.Heal()
		x.checkLedger()
	})
}

func TestOneOfTwoRunningNodesLosesTheBucket(t *testing.T) {
	t.Parallel()
	inSteady(t, steadySetup{nodes: 3, pause: 250 * time.Millisecond}, func(x *steady) {
		x.Stop(bystander)
		time.Sleep(2 * leaseTTL)
		began := time.Now()
		end := bucketCut(Stalled)(x, follower)
		time.Sleep(sickBound)
		require.Equal(x, health.Bucket, x.verdicts(firstLeader)[x.Node(follower).Name].Cause)
		require.Equal(x, len(x.logs), x.logsOf(firstLeader, firstLeader))
		require.LessOrEqual(x, x.slowUntil(began), sickBound)
		last := x.Node(firstLeader)
		require.ErrorContains(x, last.Node().DrainNode(x.Context(), last.Name, func(uint64) error { return nil }), "cannot use the bucket")
		end()
		x.checkLedger()
	})
}

// Each pause is a relapse, so the probations grow until they outlast the test.
func TestProbationsLeaveMostNodesInService(t *testing.T) {
	t.Parallel()
	const nodes = 5
	inSteady(t, steadySetup{nodes: nodes, pause: 500 * time.Millisecond}, func(x *steady) {
		for turn := range 4 * (nodes - 1) {
			i := 1 + turn%(nodes-1)
			x.Pause(i)
			time.Sleep(1500 * time.Millisecond)
			x.Resume(i)
			time.Sleep(3 * time.Second)
		}
		time.Sleep(5 * time.Second)
		require.NotEmpty(x, x.verdicts(firstLeader), "a probation lasts")
		require.LessOrEqual(x, len(x.verdicts(firstLeader)), nodes/2)
		for _, i := range x.All() {
			require.NoError(x, x.Node(i).Node().Ready(x.Context()))
		}
		x.checkLedger()
	})
}
