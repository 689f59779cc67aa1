//go:build !wpd_no_http

package node_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// at500kB takes as long as a reader that takes 500 kB/s.
func at500kB(bytes int) { time.Sleep(time.Duration(bytes) * 2 * time.Microsecond) }

// stalling returns a pace that stops after every so many bytes, for longer than the node keeps a reader's prefetch.
func stalling(every int) func(int) {
	taken := 0
	return func(bytes int) {
		taken += bytes
		if taken >= every {
			taken = 0
			time.Sleep(7 * time.Second)
		}
	}
}

// pollAll reads the prefix "p/" over HTTP, and returns the number of its entries.
func (r *costRig) pollAll(pace func(int)) int {
	r.serveHTTP()
	p := prefixProgress{Position: "earliest"}
	for !p.CaughtUp {
		r.poll(&p, pace)
	}
	return p.entries
}

// readInCalls is pollAll with a Go client, which opens a new read after so many pages; 0: never.
func (r *costRig) readInCalls(c *wpd.Client, pages int, pace func(int)) (entries int) {
	var page wpd.PrefixPage
	for !page.CaughtUp {
		reader, err := c.ReadPrefix(r.Context(), "p/", wpd.PrefixOptions{From: page.Position})
		require.NoError(r, err)
		for n := 0; !page.CaughtUp && (n < pages || pages == 0); n++ {
			page, err = reader.Next(r.Context())
			require.NoError(r, err)
			entries += len(page.Entries)
			for _, e := range page.Entries {
				pace(len(e.Data))
			}
		}
		require.NoError(r, reader.Close())
	}
	return entries
}

func (r *costRig) dial() *wpd.Client { return r.cluster.Dial(testcluster.ClientHost) }

// prefixPacing is one way to read a whole prefix.
type prefixPacing struct {
	name string
	read func(*costRig) (entries int)
}

var (
	pollingSlowly = prefixPacing{"HTTP poller at 500 kB/s", func(r *costRig) int { return r.pollAll(at500kB) }}
	pollingFast   = prefixPacing{"fast HTTP poller", func(r *costRig) int { return r.pollAll(atFullSpeed) }}
	pollingStalls = prefixPacing{"HTTP poller that stalls", func(r *costRig) int { return r.pollAll(stalling(500_000)) }}
	streamSlowly  = prefixPacing{"gRPC at 500 kB/s", func(r *costRig) int { return r.readInCalls(r.dial(), 0, at500kB) }}
	streamInCalls = prefixPacing{"gRPC, 16 pages a call", func(r *costRig) int { return r.readInCalls(r.dial(), 16, at500kB) }}
	streamByPage  = prefixPacing{"gRPC, a page a call", func(r *costRig) int { return r.readInCalls(r.dial(), 1, at500kB) }}
	embeddedPages = prefixPacing{"embedded, a page a call", func(r *costRig) int { return r.readInCalls(r.node().Client(), 1, atFullSpeed) }}
	embeddedStall = prefixPacing{"embedded, with stalls", func(r *costRig) int { return r.readInCalls(r.node().Client(), 0, stalling(300_000)) }}

	somePacings = []prefixPacing{pollingSlowly, pollingStalls, streamInCalls, embeddedPages, embeddedStall}
	allPacings  = append([]prefixPacing{pollingFast, streamSlowly, streamByPage}, somePacings...)
)

// All bytes of packs and indexes count as fetched, and only the data of the entries as sent.
func TestPrefixReadFetchesAtMostTwiceWhatItSends(t *testing.T) {
	t.Parallel()
	pacings := testenv.Cases(somePacings, allPacings)
	for _, c := range []struct {
		name                     string
		logs, rounds, entryBytes int
		oneIn                    int   // the prefix's share of the logs
		cacheBytes               int64 // 0: the default
		pacings                  []prefixPacing
	}{
		{"many logs", testenv.Pick(200, 1000), 4, testenv.Pick(8000, 16000), 1, 0, pacings},
		{"tiny logs", testenv.Pick(1000, 10_000), 1, 400, 1, 0, pacings},
		{"large slices", testenv.Pick(2, 10), 30, 100_000, 1, 0, pacings},
		{"a small share", testenv.Pick(200, 1000), 1, 2500, 6, 0, pacings},
		{"a cache that keeps little", testenv.Pick(200, 1000), 4, 20_000, 1, 1 << 20, []prefixPacing{pollingSlowly, pollingStalls}},
	} {
		t.Run(c.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				r := newCostRig(t, func(conf *node.Config) { conf.Log.CacheBytes = c.cacheBytes })
				name := func(i int) string {
					if i%c.oneIn == 0 {
						return fmt.Sprint("p/", i)
					}
					return fmt.Sprint("other/", i)
				}
				r.fill(c.logs*c.oneIn, name, c.rounds, c.entryBytes)
				r.compact()
				require.NotEmpty(t, r.bucket.Keys("packs/"))
				r.store.delay.Store(int64(30 * time.Millisecond))
				for _, pacing := range c.pacings {
					r.store.bytes.Store(0)
					r.store.requests.Store(0)
					began := time.Now()
					entries := pacing.read(r)
					require.Equal(t, c.logs*c.rounds, entries, pacing.name)
					ratio := float64(r.store.bytes.Load()) / float64(entries*c.entryBytes)
					t.Logf("%s: fetched ÷ sent is %.2f, with %d requests in %v", pacing.name, ratio, r.store.requests.Load(), time.Since(began))
					assert.LessOrEqual(t, ratio, 2.0, pacing.name)
					assert.GreaterOrEqual(t, ratio, 1.0, "%s: the caches were not empty", pacing.name)
					r.restart()
				}
			})
		})
	}
}

func TestPollerGetsAheadThroughABacklogThatEndsWithAnAtomicAppend(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		r := newCostRig(t, func(c *node.Config) {
			c.Log.CacheBytes = 1 << 20
			c.Log.PrefetchBytes = 64 << 10
		})
		r.serveHTTP()
		writers := r.writers(2, namesUnder("p/"))
		r.appendRounds(writers, 1, 10)
		starts := map[string]*prefixProgress{"earliest": {Position: "earliest"}, "tail": {Position: "tail"}, "caught up": {Position: "earliest"}}
		r.poll(starts["tail"], atFullSpeed)
		r.poll(starts["caught up"], atFullSpeed)

		const backlog = 150
		r.appendRounds(writers[:1], backlog, 60_000)
		r.closeWriters(writers)
		var parts []wpd.Part
		for _, name := range []string{"p/0", "p/1"} {
			log, err := r.node().Client().Log(t.Context(), name)
			require.NoError(t, err)
			parts = append(parts, wpd.Part{Log: log, Entries: []wpd.Entry{{Data: []byte("atomic")}}})
		}
		_, err := r.node().Client().AppendAtomic(t.Context(), wpd.Atomic{Parts: parts})
		require.NoError(t, err)
		time.Sleep(time.Minute) // for the markers

		r.store.delay.Store(int64(900 * time.Millisecond))
		for name, p := range starts {
			began := time.Now()
			for p.CaughtUp = false; !p.CaughtUp; {
				before := *p
				r.poll(p, atFullSpeed)
				require.True(t, p.entries > before.entries || p.CaughtUp, "from %s: a request has got no entry", name)
			}
			require.Greater(t, time.Since(began), 20*time.Second, "from %s: the backlog is too short", name)
			want := backlog + 4
			if name == "tail" {
				want -= 2
			}
			require.Equal(t, want, p.entries, "from %s", name)
		}
	})
}

func TestPrefixOfANewLogOpensFewIndexes(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		r := newCostRig(t, nil)
		for i := range 40 {
			r.fill(1, namesUnder(fmt.Sprint("old/", i, "-")), 1, 10)
			r.restart()
		}
		r.fill(1, namesUnder("p/"), 3, 10)
		r.restart()
		before := r.store.indexRequests.Load()
		require.Equal(t, 3, r.readInCalls(r.node().Client(), 0, atFullSpeed))
		requests := r.store.indexRequests.Load() - before
		t.Logf("%d requests for indexes", requests)
		require.LessOrEqual(t, requests, int64(10))
		require.Positive(t, requests)
	})
}
