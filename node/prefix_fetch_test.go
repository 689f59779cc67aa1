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
