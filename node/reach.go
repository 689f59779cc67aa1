package node

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/contract/membership/probe"
	"github.com/wpd-io/wpd/rpc/peer"
)

// reachLeases is for how many leases a writer must be out of reach before this node is not
// ready. By then a writer that a majority cannot reach has lost its logs.
const reachLeases = 3

var _ probe.Client = (*peers)(nil)

// Probe implements probe.Client.
func (p *peers) Probe(ctx context.Context, addr string, r probe.Request) (probe.Finding, error) {
	return p.client.Probe(ctx, addr, r)
}

func (n *Node) serveProbe(ctx context.Context, r probe.Request) probe.Finding {
	return cluster.ServeProbe(ctx, n.member, r)
}

func (n *Node) newReachWatch() *probe.Watch {
	ttl := n.cfg.Cluster.LeaseTTL
	return probe.NewWatch(probe.WatchConfig{Writers: n.otherWriters, Ping: n.ping, Every: ttl / 3, Patience: reachLeases * ttl})
}

// watchReach starts what a node does about partial partitions.
func (n *Node) watchReach() {
	n.wg.Go(func() { n.reach.Run(n.stopping) })
	n.wg.Go(func() {
		for retry.Sleep(n.stopping, n.cfg.Cluster.LeaseTTL/3) == nil {
			if errors.Is(n.member.MayAttach(), probe.ErrCutOff) {
				n.releaseCutOff()
			}
		}
	})
}

// releaseCutOff hands over the logs of a node to which the others cannot forward calls. The
// leader cannot ask for that. Unlike a drain, it ends with the fault.
func (n *Node) releaseCutOff() {
	var g errgroup.Group
	g.SetLimit(drainAtOnce)
	for l := range n.logs.Owned() {
		g.Go(func() error { return n.logs.Release(n.stopping, l.Log) })
	}
	if err := g.Wait(); err != nil {
		n.cfg.Logger.Info("a log of this cut-off node was not handed over; trying again", "err", err)
	}
}

// otherWriters lists the other nodes that renew their leases, and that write logs or may get
// some. A log that the leader places on a node is attached only once a call gets there.
func (n *Node) otherWriters() []string {
	var others []*fsm.Node
	n.member.View(func(s *fsm.State) { others = slices.Collect(s.Nodes()) })
	var writers []string
	for _, x := range others {
		if id := x.Identity; id != n.member.Identity() && n.member.Renews(id) && (cluster.TakesLogs(n.member, id) || n.writesLogs(id)) {
			writers = append(writers, id)
		}
	}
	return writers
}

// writesLogs looks at every log.
func (n *Node) writesLogs(identity string) (yes bool) {
	n.member.View(func(s *fsm.State) {
		for l := range s.Logs("") {
			if _, c, ok := s.Attached(l); ok && c.Node == identity {
				yes = true
				return
			}
		}
	})
	return yes
}

// ping returns an error if a node does not answer. A refusal is an answer.
func (n *Node) ping(ctx context.Context, identity string) error {
	addr, err := n.peers.find(identity)
	if err != nil {
		return err
	}
	if _, err := n.peers.client.Confirm(ctx, addr); errs.Has[*peer.BrokenError](err) {
		return err
	}
	return nil
}
