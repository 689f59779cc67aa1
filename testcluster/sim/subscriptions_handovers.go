package sim

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal"
)

const (
	handoverFaults    = 6                // of one run, one after the other
	handoverFaultSpan = 30 * time.Second // at most
	handoverPause     = 6 * time.Second  // at most, between two moves, and between two faults

	subscriptionShards = fsm.InternalPrefix + "subscriptions/"
)

// subscriptionsAtHandovers has every order for both kinds of source, and workers that keep up with the feeders. A
// coordinator then often ends with deliveries that it has not stored.
var subscriptionsAtHandovers = subscriptionPlan{subscriptions: 6, workers: 2, feedPause: 8 * time.Second, pullPause: time.Second, markers: true}

// runHandovers is like run, for a run with handovers.
func runHandovers(t testcluster.TB, seed uint64, result *Result) {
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
		c.Log = wal.Settings{CutFragments: 16 * cutFragments, UploadInterval: w.uploadInterval()}
		c.GC = node.GCConfig{Interval: 30 * time.Second, CompactionDelay: time.Second}
		c.Cluster.Heartbeat = slowness * cluster.HeartbeatDefault
		c.Cluster.LeaseTTL = slowness * node.LeaseTTLDefault
	})
	for i := range nodes {
		k := newKeeper(w, i)
		w.keepers = append(w.keepers, k)
		all.Go(func() { k.run(ctx) })
	}
	queues, err := newJobQueues(ctx, w, subscriptionsAtHandovers)
	if err != nil {
		t.Fatalf("create the logs of jobs: %v", err)
	}
	queues.start(ctx, &all)
	all.Go(func() { w.moveCoordinators(ctx, rand.New(rand.NewPCG(seed, 1))) })
	d := dice{rand.New(rand.NewPCG(seed, 0)), nodes}
	kinds := []func(dice) fault{dice.kill, dice.kill, dice.stop, dice.pause, dice.partition, dice.oneWay, dice.wrongVerdict, dice.noStore}
	for i := 0; i < handoverFaults && !t.Failed(); i++ {
		sleepUpTo(ctx, d.Rand, handoverPause)
		e := event{fault: oneOf(d.Rand, kinds...)(d)}
		w.begin(e)
		_ = retry.Sleep(ctx, faultMin+d.under(handoverFaultSpan)) // ctx outlasts the loop
		w.end(e)
	}
	w.recover(ctx)
	cancel()
	all.Wait()
	if t.Failed() {
		return
	}
	last, stop := context.WithTimeout(t.Context(), recoveryTime)
	defer stop()
	if err := queues.end(last); err != nil {
		t.Errorf("the subscriptions, at the end: %v", err)
	}
}

// moveCoordinators moves the shards of subscriptions, and sometimes their sources, until ctx ends.
func (w *world) moveCoordinators(ctx context.Context, rnd *rand.Rand) {
	for sleepUpTo(ctx, rnd, handoverPause) {
		w.onSomeNode(ctx, rnd, moves, func(ctx context.Context, n *node.Node) error {
			ctx, cancel := context.WithTimeout(ctx, callSpan)
			defer cancel()
			names := []string{oneOf(rnd, jobLogs...)}
			node.MemberOf(n).View(func(s *fsm.State) {
				for l := range s.Logs(subscriptionShards) {
					names = append(names, l.Name)
				}
			})
			return moveLog(ctx, n, oneOf(rnd, names...), name(rnd.IntN(len(w.keepers))))
		})
	}
}
