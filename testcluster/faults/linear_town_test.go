package faults

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/testcluster/sim"
	"github.com/wpd-io/wpd/wal"
)

// How the network is at its best: an append takes some 30 ms, so that much else
// happens meanwhile.
var (
	peers = testcluster.Link{Delay: time.Millisecond, Jitter: time.Millisecond}
	store = testcluster.Link{Delay: 10 * time.Millisecond, Jitter: 10 * time.Millisecond}
)

// histories are those of the logs of one cluster, which had bad weather.
type histories struct {
	all    []*history
	faults map[string]int // that took effect
	// recovered counts the chains that were sealed from journals, with entries that were not uploaded.
	recovered int
}

// live has a cluster of three, in a bubble, and plays the histories of so many
// logs on it at the same time, each with some followers. Every other log has journals,
// and half of those change their durability all the time.
func live(t *testing.T, seed uint64, logs, followers int) (hs histories) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		seals := sim.WatchChains(blobtest.NewMem())
		c := testcluster.New(t, 3, testcluster.WithSeed(seed), testcluster.WithLinks(peers, store), testcluster.WithStore(seals),
			testcluster.WithConfig(func(_ int, c *node.Config) { c.Log = wal.Settings{Window: 4, CutFragments: 64} }))
		via := dial(c, "client", clientCount)
		own := dial(c, "follower", followers) // a client leaves a node that can't say what is new
		for i := range logs {
			name, journals := fmt.Sprint("log-", i), i%2 == 1
			if journals {
				_, err := via[0].Create(t.Context(), name, wpd.LogConfig{Durability: wpd.DurabilityJournal})
				require.NoError(t, err)
			}
			h, err := newHistory(t.Context(), name, seed<<16+uint64(i), via)
			require.NoError(t, err)
			h.journals, h.switches = journals, i%4 == 3
			for _, v := range own {
				require.NoError(t, h.follow(t.Context(), v))
			}
			hs.all = append(hs.all, h)
		}
		over := make(chan struct{})
		w := &weather{Cluster: c, rnd: rand.New(rand.NewPCG(seed, 0)), over: over}
		var g errgroup.Group
		for _, h := range hs.all {
			g.Go(func() error { return h.play(t.Context()) })
		}
		var err error
		go func() {
			defer close(over)
			err = g.Wait()
		}()
		w.rage()
		require.NoError(t, err)
		w.AwaitReady()
		for _, h := range hs.all {
			g.Go(func() error { return h.end(t.Context()) })
		}
		require.NoError(t, g.Wait())
		hs.faults = c.Faults()
		hs.faults["store"] = w.hits
		hs.recovered, _ = seals.Chains()
	})
	return hs
}

// dial returns some clients, each on a host of its own, and at a node of its own as
// long as that answers.
func dial(c *testcluster.Cluster, host string, n int) (all []*wpd.Client) {
	for i := range n {
		all = append(all, c.Dial(fmt.Sprint(host, "-", i), i%3, (i+1)%3, (i+2)%3))
	}
	return all
}
