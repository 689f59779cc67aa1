package sim

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal"
)

const (
	slowLinks        = 20              // of one run, one after the other
	slowLinkSpan     = 4 * time.Second // for which each is slow
	slowLinkDelayMax = 1500 * time.Millisecond
)

// prefixesAtMoves has short calls and many logs, so that a call often meets a log for the first time at its move.
var prefixesAtMoves = prefixPlan{
	prefixes: []string{"account-", "account-", "account-", ""}, span: 3 * time.Second, accounts: 12, movePause: 500 * time.Millisecond,
}

// runMoves is like run, for a run with moves.
func runMoves(t testcluster.TB, seed uint64, result *Result) {
	const nodes = 3
	w := newWorld(t, seed, result)
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	defer func() {
		cancel()
		all.Wait()
		w.closing.Wait()
		result.Events = w.told()
		result.Time = time.Since(w.start)
	}()
	w.startCluster(nodes, func(_ int, c *node.Config) {
		c.Log = wal.Settings{CutFragments: 4 * cutFragments}
		c.GC = node.GCConfig{Interval: 20 * time.Second, CompactionDelay: time.Second}
		c.Cluster.Heartbeat = slowness * cluster.HeartbeatDefault
		c.Cluster.LeaseTTL = slowness * node.LeaseTTLDefault
	})
	for i := range nodes {
		w.keepers = append(w.keepers, newKeeper(w, i))
	}
	clients, err := newPrefixClients(ctx, w, prefixesAtMoves)
	if err != nil {
		t.Fatalf("create the accounts: %v", err)
	}
	if seed%2 == 1 { // compaction then drops the entries of deleted logs at once
		if err := w.Client().SetTrashWindow(ctx, 0); err != nil {
			t.Fatalf("turn the trash off: %v", err)
		}
	}
	for i, f := range clients.clients() {
		all.Go(func() { f(ctx, rand.New(rand.NewPCG(seed, uint64(i+1)))) })
	}
	d := dice{rand.New(rand.NewPCG(seed, 0)), nodes}
	for i := 0; i < slowLinks && !t.Failed(); i++ {
		w.slowOneLink(d)
	}
	cancel()
	all.Wait()
	w.closing.Wait()
	if t.Failed() {
		return
	}
	if result.Faults[slowLink] == 0 {
		t.Errorf("no slow link has delayed anything")
	}
	last, stop := context.WithTimeout(t.Context(), recoveryTime)
	defer stop()
	if err := clients.end(last); err != nil {
		t.Errorf("the followers of a prefix, at the end: %v", err)
	}
}

const slowLink = "slow-link" // a key of Result.Faults

// slowOneLink delays what one node sends to another, for a while.
func (w *world) slowOneLink(d dice) {
	order := d.Perm(d.nodes)
	slow := way{name(order[0]), name(order[1])}
	rule := testcluster.Link{Delay: time.Millisecond + d.under(slowLinkDelayMax)}
	w.logf("the link from %s to %s takes %v", slow.from, slow.to, rule.Delay)
	f := links(slowLink, "", rule, []way{slow})
	f.begin(w)
	time.Sleep(slowLinkSpan)
	if f.end(w) > 0 {
		w.result.Faults[slowLink]++
	}
}
