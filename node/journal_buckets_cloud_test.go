package node_test

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// These tests bound requests and space. They also log the figures of docs/reference/benchmarks.md, since a benchmark
// cannot run on fake time.

// zonalCloud is a stateless node's bucket on the model of S3, with journal buckets on the model of zonal ones.
// The first of those is in the node's zone.
type zonalCloud struct {
	*statelessBucket
	zones []*zonalBucket
	dear  bool // the journal buckets have the prices of S3 Standard
}

func newZonalCloud(t *testing.T, members, seed int) *zonalCloud {
	c := &zonalCloud{statelessBucket: newStatelessBucket(t), zones: newZonalBuckets(members)}
	c.starts = 10 * uint64(seed)
	return c
}

func (c *zonalCloud) start() *instance {
	in := c.connect()
	c.config.JournalStores = nil
	for i, z := range c.zones {
		faults := blobtest.NewFaults(cloudmodel.New(z.mem, cloudmodel.Zonal(i == 0), 10*c.starts+uint64(i)))
		faults.Hook(func(ctx context.Context, _ blobtest.Op) error {
			if in.dead.Load() {
				return errKilled
			}
			if z.lost.Load() {
				<-ctx.Done()
			}
			return ctx.Err()
		})
		var place blobstore.Place
		if c.dear {
			place.URL = fmt.Sprint("s3://zone-", i)
		}
		c.config.JournalStores = append(c.config.JournalStores, blobstore.NewAt(faults, place, blobstore.Options{}))
	}
	require.NoError(c.t, c.open(in))
	return in
}

// writer returns an exclusive Writer that has appended an entry. Its log uses the journal buckets, if there are any.
func (c *zonalCloud) writer(in *instance) *wpd.Writer {
	config := wpd.LogConfig{}
	if len(c.zones) > 0 {
		config.Durability = wpd.DurabilityJournal
	}
	log, err := in.Client().CreateOrOpen(c.t.Context(), "fast", config)
	require.NoError(c.t, err)
	w, err := log.Writer(c.t.Context(), wpd.Exclusive())
	require.NoError(c.t, err)
	_, err = w.Append(c.t.Context(), []byte("first"))
	require.NoError(c.t, err)
	return w
}

// dollars returns what the requests of an instance have cost so far.
func (c *zonalCloud) dollars(in *instance) float64 {
	cost := func(p *requestbudget.Prices, b *blobstore.Bucket) float64 {
		r := b.Requests()
		return p.Requests(float64(r.Create), float64(r.Read), float64(r.List), float64(r.Delete))
	}
	standard, _ := requestbudget.PricesOrS3("")
	sum := cost(standard, in.store)
	for _, b := range c.config.JournalStores {
		prices, _ := requestbudget.PricesOrExpress(b.URL())
		sum += cost(prices, b)
	}
	return sum
}

// appendAtRandom appends entries of 1 KiB at random moments, and returns the sorted latencies.
func appendAtRandom(t *testing.T, w *wpd.Writer, perSecond int, lasts time.Duration) []time.Duration {
	rnd := rand.New(rand.NewPCG(1, 2))
	times := make([]time.Duration, int(lasts.Seconds())*perSecond)
	var calls sync.WaitGroup
	for i := range times {
		calls.Go(func() {
			began := time.Now()
			if _, err := w.Append(t.Context(), make([]byte, 1024)); err != nil {
				t.Error(err)
			}
			times[i] = time.Since(began)
		})
		time.Sleep(time.Duration(rnd.ExpFloat64() * float64(time.Second) / float64(perSecond)))
	}
	calls.Wait()
	slices.Sort(times)
	return times
}

func percentile(sorted []time.Duration, share float64) time.Duration {
	return sorted[int(share*float64(len(sorted)-1))].Round(100 * time.Microsecond)
}

func TestJournalBucketAppendsOnCloud(t *testing.T) {
	type load struct{ members, budget, perSecond int }
	loads := []load{{2, 300, 100}}
	if testenv.FullSize() {
		loads = []load{{3, 0, 10}, {3, 0, 100}, {3, 0, 1000}, {3, 300, 100}, {2, 0, 100}, {2, 300, 100}, {2, 100, 100}, {1, 0, 100}}
	}
	lasts := testenv.Pick(10*time.Second, 100*time.Second)
	for _, l := range loads {
		bubble.Test(t, func(t *testing.T) {
			c := newZonalCloud(t, l.members, 0)
			c.config.RequestBudget = l.budget
			in := c.start()
			w := c.writer(in)
			appendAtRandom(t, w, l.perSecond, 5*time.Second) // uses up the budget's savings
			before := c.dollars(in)
			began := time.Now()
			times := appendAtRandom(t, w, l.perSecond, lasts)
			month := (c.dollars(in) - before) * requestbudget.HoursPerMonth / time.Since(began).Hours()
			t.Logf("%+v: p50 %v, p99 %v, $%.0f a month", l, percentile(times, 0.5), percentile(times, 0.99), month)
			if l.budget > 0 {
				require.Less(t, month, 1.1*float64(l.budget))
			}

			time.Sleep(10 * time.Second)
			require.Len(t, c.zones[0].keys(t, "slots/"), 1, "a quiet node keeps only its newest slot")
			time.Sleep(25 * time.Minute) // the compaction of the last appends adds a fragment
			creates := c.config.JournalStores[0].Requests().Create
			time.Sleep(25 * time.Minute)
			require.Equal(t, creates, c.config.JournalStores[0].Requests().Create, "an idle node creates nothing")
			require.NoError(t, in.Close())
		})
	}
}

func TestJournalBucketThroughputOnCloud(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newZonalCloud(t, 3, 0)
		in := c.start()
		w := c.writer(in)

		var appends, puts []time.Duration
		store := cloudmodel.New(blobtest.NewMem(), cloudmodel.Zonal(false), 1)
		for i := range testenv.Pick(50, 5000) {
			began := time.Now()
			_, err := w.Append(t.Context(), make([]byte, 1024))
			require.NoError(t, err)
			appends = append(appends, time.Since(began))
			began = time.Now()
			if store.Create(t.Context(), fmt.Sprint(i), [][]byte{make([]byte, 1024)}) == nil {
				puts = append(puts, time.Since(began))
			}
		}
		slices.Sort(appends)
		slices.Sort(puts)
		t.Logf("one append at a time: p50 %v; a PUT in another zone: %v", percentile(appends, 0.5), percentile(puts, 0.5))

		data := make([]byte, 64<<10)
		count := testenv.Pick(256, 16<<10)
		creates := c.config.JournalStores[0].Requests().Create
		began := time.Now()
		for range count {
			w.AppendAsync(t.Context(), wpd.Entry{Data: data})
		}
		require.NoError(t, w.Close())
		t.Logf("pipelined: %.0f MB/s", float64(count*len(data))/1e6/time.Since(began).Seconds())
		require.Less(t, int(c.config.JournalStores[0].Requests().Create-creates), count/8, "appends share slots")
		require.NoError(t, in.Close())
	})
}

func TestLostJournalBucketOnCloud(t *testing.T) {
	for _, members := range []int{3, 2} {
		var pauses []time.Duration
		for round := range testenv.Pick(1, 21) {
			bubble.Test(t, func(t *testing.T) {
				c := newZonalCloud(t, members, round)
				in := c.start()
				w := c.writer(in)
				time.AfterFunc(4*time.Second+time.Duration(round)*47*time.Millisecond, func() { c.zones[round%members].lost.Store(true) })
				times := appendAtRandom(t, w, 100, 8*time.Second)
				pauses = append(pauses, times[len(times)-1])
				status := in.Logs().JournalStatus()
				require.Equal(t, 3-members, status.Fallback)
				require.Len(t, status.Failing, members-2)
				require.NoError(t, in.Close())
			})
		}
		t.Logf("the slowest append when one of %d is lost: %s", members, spread(pauses))
	}
}

func TestJournalBucketStartsOnCloud(t *testing.T) {
	for _, members := range []int{0, 3} {
		var killed, overlapping []time.Duration
		for round := range testenv.Pick(1, 41) {
			bubble.Test(t, func(t *testing.T) {
				c := newZonalCloud(t, members, round)
				startAndAppend := func(times *[]time.Duration) (*instance, *wpd.Writer) {
					began := time.Now()
					in := c.start()
					w := c.writer(in)
					*times = append(*times, time.Since(began))
					return in, w
				}
				old := c.start()
				loaded := appendAtRandom(t, c.writer(old), 100, time.Duration(1+round/2)*time.Second)
				old.kill()
				old, w := startAndAppend(&killed)
				require.Len(t, old.get(t, "fast"), len(loaded)+2)

				var writing sync.WaitGroup
				writing.Go(func() {
					for err := error(nil); err == nil; {
						_, err = w.Append(t.Context(), []byte("entry"))
					}
				})
				time.Sleep(2 * time.Second)
				in, _ := startAndAppend(&overlapping)
				writing.Wait()
				_ = old.Close() // it is superseded
				require.NoError(t, in.Close())
			})
		}
		t.Logf("%d journal buckets: to the first append after a kill: %s", members, spread(killed))
		t.Logf("%d journal buckets: against a busy instance: %s", members, spread(overlapping))
	}
}

func TestBulkOnSlowLinkKeepsJournalBuckets(t *testing.T) {
	for _, rate := range []int64{8e6, 30e6} {
		bubble.Test(t, func(t *testing.T) {
			shape := cloudmodel.LinkShape{Up: rate, Queue: 50 * time.Millisecond}
			link := cloudmodel.NewLink(cloudmodel.New(blobtest.NewMem(), cloudmodel.Zonal(false), 1), shape, 1)
			behindLink := func(prefix string) *blobstore.Bucket {
				return blobstore.NewAt(link, blobstore.Place{Prefix: prefix}, blobstore.Options{})
			}
			var logged lockedBuffer
			n, err := node.Open(t.Context(), node.Config{
				Logger:    slog.New(slog.NewTextHandler(&logged, nil)),
				Stateless: true, Store: behindLink("main/"), JournalStores: []*blobstore.Bucket{behindLink("a/"), behindLink("b/"), behindLink("c/")},
			})
			require.NoError(t, err)
			defer func() { require.NoError(t, n.Close()) }()
			w := &journalWriter{t: t}
			w.moveTo(&instance{Node: n})
			w.put(1)
			time.Sleep(5 * time.Second)

			data := make([]byte, 512<<10)
			for range 120 {
				w.writer.AppendAsync(t.Context(), wpd.Entry{Data: data})
			}
			began := time.Now()
			require.Equal(t, wpd.DurabilityJournal, w.put(1))
			t.Logf("60 MiB at %d MB/s: %v", rate/1e6, time.Since(began))
			require.Positive(t, link.Counts().Queued)
			require.NotContains(t, logged.String(), "has failed")
			require.Empty(t, n.Logs().JournalStatus().Failing)
		})
	}
}
