package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
)

const (
	lease = slowness * node.LeaseTTLDefault
	// progressSpan is how long a cluster may take to work around a partial fault.
	progressSpan = 15 * lease
)

// partial is a firewall between one node and some others, for some ports and directions.
// The others still reach each other, and they are a majority.
type partial struct {
	node       int
	others     []int
	raft, grpc bool
	in, out    bool // the connections to the node, and those that it makes
	how        testcluster.Cutting
}

// partial draws a fault around a node. Most concern gRPC and all other nodes.
func (d dice) partial(i int) partial {
	p := partial{node: i, others: slices.DeleteFunc(d.Perm(d.nodes), func(k int) bool { return k == i }), how: d.disconnection().Cut}
	if d.IntN(4) == 0 {
		p.others = p.others[:1]
	}
	ports, ways := d.IntN(4), d.IntN(3)
	p.raft, p.grpc, p.in, p.out = ports >= 2, ports != 3, ways != 0, ways != 1
	return p
}

// portCut is a partial fault around any node.
func (d dice) portCut() fault { return d.partial(d.IntN(d.nodes)).fault("port-cut") }

func (p partial) fault(kind string) fault {
	var ways [][2]int
	for _, other := range p.others {
		if p.in {
			ways = append(ways, [2]int{other, p.node})
		}
		if p.out {
			ways = append(ways, [2]int{p.node, other})
		}
	}
	// set cuts or mends the ports, and returns the hits on their links so far.
	set := func(w *world, how testcluster.Cutting) (hits int) {
		for _, x := range ways {
			from, to := name(x[0]), w.keepers[x[1]].node
			hits += w.Net.Counts(from, to.Name).Hit()
			for addr, cut := range map[string]bool{to.RaftAddr(): p.raft, to.Addr(): p.grpc} {
				if !cut {
					continue
				}
				if err := w.Net.CutPort(how, from, addr); err != nil {
					w.Errorf("cut a port: %v", err)
				}
			}
		}
		return hits
	}
	before := 0
	f := fault{
		kind: kind, what: fmt.Sprintf("%+v", p),
		begin: func(w *world) { before = set(w, p.how) },
		end:   func(w *world) int { return set(w, testcluster.Whole) - before },
	}
	for _, x := range ways {
		f.parts = append(f.parts, name(x[0])+">"+name(x[1]))
	}
	return f
}

// refusing makes a live node look crashed: its ports refuse all other nodes. Meanwhile it is
// asked for tails with a bound on their age, which the audit holds against the acknowledgements.
func (d dice) refusing() fault {
	i := d.IntN(d.nodes)
	others := slices.DeleteFunc(d.Perm(d.nodes), func(k int) bool { return k == i })
	cut := partial{node: i, others: others, raft: true, grpc: true, in: true, how: testcluster.Broken}.fault("refusing")
	f := cut
	var stop context.CancelFunc
	var readers sync.WaitGroup
	f.begin = func(w *world) {
		cut.begin(w)
		var ctx context.Context
		ctx, stop = context.WithCancel(w.Context())
		for _, log := range logs {
			readers.Go(func() { w.boundedTails(ctx, w.keepers[i].node, log) })
		}
	}
	f.end = func(w *world) int {
		stop()
		readers.Wait()
		return cut.end(w)
	}
	return f
}

// boundedTails asks a node for a log's tail under MaxLag, until ctx ends.
func (w *world) boundedTails(ctx context.Context, n *testcluster.Node, name string) {
	const maxLag = lease / 6
	for since := w.ledger.Now(); retry.Sleep(ctx, maxLag+time.Millisecond) == nil; since = w.ledger.Now() {
		up := n.Node()
		if up == nil {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, time.Second)
		// A node that cannot vouch for its tail refuses, which is what it should do.
		if log, err := up.Client().Log(limited, name); err == nil {
			if tail, err := log.Tail(limited, wpd.MaxLag(maxLag)); err == nil {
				w.ledger.Tail(name, since, tail)
				w.did(boundedReads, 1)
			}
		}
		cancel()
	}
}

// survivePartial checks progress while a partial fault lasts, and no other fault does: some node
// must be ready, and each node that says so must append to all logs.
func (w *world) survivePartial(ctx context.Context, d dice) {
	_ = retry.Sleep(ctx, lease/2) // the logs get writers and journals
	i := d.IntN(d.nodes)
	if d.IntN(2) == 0 {
		i = w.Leader()
	}
	e := event{fault: d.partial(i).fault("port-cut-alone")}
	w.begin(e)
	defer w.end(e)
	_ = retry.Sleep(ctx, 3*lease/2) // leases have expired, if the fault does that
	for round, began := 1, time.Now(); ctx.Err() == nil; round++ {
		err := w.progress(ctx, round)
		if err == nil {
			w.logf("all ready nodes append to all logs")
			return
		}
		if time.Since(began) > progressSpan {
			w.Errorf("no progress for %v under %s: %v", progressSpan, e.what, err)
			return
		}
		_ = retry.Sleep(ctx, lease/4)
	}
}

// progress appends to all logs through all nodes that are ready.
func (w *world) progress(ctx context.Context, round int) error {
	ctx, cancel := context.WithTimeout(ctx, lease/2)
	defer cancel()
	failures := make([]error, len(w.keepers))
	ready := make([]bool, len(w.keepers))
	var all sync.WaitGroup
	for i, k := range w.keepers {
		all.Go(func() {
			up := k.node.Node()
			if ready[i] = up != nil && up.Ready(ctx) == nil; !ready[i] {
				return
			}
			for _, log := range logs {
				if err := w.appendThrough(ctx, up.Client(), log, fmt.Sprintf("progress-%d-%d", round, i)); err != nil {
					failures[i] = fmt.Errorf("%s is ready, but log %s: %w", k.node.Name, log, err)
					return
				}
			}
		})
	}
	all.Wait()
	if !slices.Contains(ready, true) {
		return errors.New("no node is ready")
	}
	return errors.Join(failures...)
}

func (w *world) appendThrough(ctx context.Context, client *wpd.Client, name, producer string) error {
	log, err := client.Log(ctx, name)
	if err != nil {
		return err
	}
	out, err := log.Writer(ctx)
	if err != nil {
		return err
	}
	defer w.closing.Go(func() { _ = out.Close() }) // it has its own deadline
	return w.appendTo(ctx, out, name, producer)
}
