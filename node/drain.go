package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/client"
	adminv1 "github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// drainAtOnce is how many logs change hands at the same time.
	drainAtOnce = 32
	// drainTick is how often a drain tells how far it is.
	drainTick = 100 * time.Millisecond
	// dispensableTick is how often it asks the leader who is there.
	dispensableTick = time.Second
)

// DrainNode moves all logs off the named node. The call is forwarded to that node.
func (n *Node) DrainNode(ctx context.Context, name string, progress func(left uint64) error) error {
	if err := n.writable(); err != nil {
		return err
	}
	node, err := n.find(name)
	if err != nil {
		return err
	}
	if !rpc.Forwarded(ctx) {
		nodes, _ := listNodes(ctx, n) // without a leader there is no list, and the drain itself waits for one
		if err := checkTakers(nodes, node.Name); err != nil {
			return err
		}
	}
	switch {
	case node.Identity == n.member.Identity():
	case rpc.Forwarded(ctx) && n.member.Leads(): // from the node itself: see giveUpVote
		return refusal("demote node "+node.Name, n.member.Demote(ctx, node.Identity))
	default:
		_, err := viaNode(ctx, n, node.Identity, func(a *client.Admin) (nothing, error) {
			var told error
			err := a.DrainNode(ctx, name, func(left uint64) { told = errors.Join(told, progress(left)) })
			return nothing{}, errors.Join(err, told)
		})
		if errors.Is(err, api.ErrUnavailable) || errors.Is(err, api.ErrClosed) {
			const advice = "it cannot be drained, but other nodes have taken its logs. " +
				"Stop it if most voters are healthy, or remove it with `wpd cluster remove`"
			return cmp.Or(refuseIfSick(n.member, node, advice), err)
		}
		return err
	}
	began := time.Now()
	if err := n.drainLogs(ctx, progress); err != nil {
		return err
	}
	return n.dispensable(ctx, began, progress)
}

// drainRefusal returns an error if this node is drained, and is the only one. It makes no request.
func drainRefusal(n *Node) error {
	if !n.drained.Load() {
		return nil
	}
	members := 0
	n.member.View(func(s *fsm.State) {
		for x := range s.Nodes() {
			if !x.Removed {
				members++
			}
		}
	})
	if members > 1 {
		return nil
	}
	return noWriterError(n)
}

// checkOtherWriter returns an error if this node is drained, and has no node to forward appends to.
func checkOtherWriter(ctx context.Context, n *Node) error {
	if !n.drained.Load() {
		return nil
	}
	nodes, _ := listNodes(ctx, n) // readiness has its own check of the leader
	if len(nodes) == 0 {
		return drainRefusal(n)
	}
	for _, x := range nodes {
		if x.GetNodeId() != n.member.Name() && x.GetLeaseHeld() && !x.GetDraining() {
			return nil
		}
	}
	return noWriterError(n)
}

func noWriterError(n *Node) error {
	return fmt.Errorf("%w: this node is drained, and no other takes logs; end the drain with wpd cluster fill %s", api.ErrUnavailable, n.member.Name())
}

// checkTakers refuses to drain a node whose logs could go to one that cannot use the bucket. They would stall there.
// A sick node gets logs only if no well one is left.
func checkTakers(nodes []*adminv1.Node, drained string) error {
	others := slices.DeleteFunc(slices.Clone(nodes), func(x *adminv1.Node) bool { return x.GetNodeId() == drained || x.GetDraining() })
	wellLeft := slices.ContainsFunc(others, func(x *adminv1.Node) bool { return x.GetLeaseHeld() && x.GetSick() == nil })
	for _, x := range others {
		unjudged := x.GetBucketFails() && x.GetSick() == nil
		if unjudged || client.LacksBucket(x) && !wellLeft {
			return fmt.Errorf("%w: node %s could get the logs of %s, but cannot use the bucket; drain %[3]s once it can",
				api.ErrUnavailable, x.GetNodeId(), drained)
		}
	}
	return nil
}

// dispensable waits until the other healthy voters are a majority without this node. They
// must have renewed their leases since the drain began. Where they are too few, the node
// gives up its vote.
func (n *Node) dispensable(ctx context.Context, began time.Time, progress func(left uint64) error) error {
	// The question is this node's own, wherever the drain came from.
	own, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	for {
		pause, waited := dispensableTick, time.Since(began)
		nodes, err := listNodes(own, n)
		switch {
		case err != nil:
		case hasMajorityWithout(nodes, n.member.Name(), waited):
			return nil
		case hasMajorityWithout(nodes, n.member.Name(), n.cfg.Cluster.LeaseTTL):
			pause = drainTick // their next renewals decide
		default:
			if err = n.giveUpVote(own); err == nil {
				pause = drainTick
			}
		}
		n.cfg.Logger.Debug("drained, but the others are no majority yet", "err", err)
		if retry.Sleep(ctx, pause) != nil {
			return fmt.Errorf("%w: it writes no log any more, but without it there would be no majority: %w", api.ErrUnavailable, ctx.Err())
		}
		if err := progress(0); err != nil {
			return err
		}
	}
}

// giveUpVote has the leader demote this drained node. It passes the drain on to the leader,
// whose part of it that is; a leader of an older version refuses.
func (n *Node) giveUpVote(ctx context.Context) error {
	if n.member.Leads() {
		return n.member.Demote(ctx, n.member.Identity())
	}
	_, err := viaLeader(ctx, n, func(a *client.Admin) (nothing, error) {
		return nothing{}, a.DrainNode(ctx, n.member.Identity(), nil)
	})
	return err
}

// hasMajorityWithout says whether the other nodes go on without a node, counting those that
// renewed their leases within a time. The only node of a cluster has no others to stop.
func hasMajorityWithout(nodes []*adminv1.Node, name string, within time.Duration) bool {
	return len(nodes) == 1 || client.MajorityWithout(nodes, within, name)
}

// drainLogs takes all logs off this node, and keeps new ones away from it.
func (n *Node) drainLogs(ctx context.Context, progress func(left uint64) error) error {
	logs, err := n.router.AwaitLocal(ctx)
	if err != nil {
		return err
	}
	n.setDraining(true)
	if err := progress(countOwned(n.logs)); err != nil { // the caller learns that the drain has begun
		return err
	}
	released := make(chan error, 1)
	go func() { released <- logs.ReleaseAll(ctx, drainAtOnce) }()
	tick := time.NewTicker(drainTick)
	defer tick.Stop()
	for {
		select {
		case err := <-released:
			return err
		case <-tick.C:
			if err := progress(countOwned(n.logs)); err != nil {
				return errors.Join(err, <-released)
			}
		}
	}
}

// countOwned returns how many logs a service writes.
func countOwned(logs *wal.Service) (count uint64) {
	for range logs.Owned() {
		count++
	}
	return count
}

// setDraining has this node, which is open, take no logs, or take some again.
func (n *Node) setDraining(draining bool) {
	n.drained.Store(draining)
	n.logs.SetDraining(draining)
	n.member.SetDraining(draining)
}

// FillNode ends the drain of the named node. The call is forwarded to that node.
func (n *Node) FillNode(ctx context.Context, name string) error {
	if err := n.writable(); err != nil {
		return err
	}
	node, err := n.find(name)
	if err != nil {
		return err
	}
	if node.Identity != n.member.Identity() {
		_, err := viaNode(ctx, n, node.Identity, func(a *client.Admin) (nothing, error) { return nothing{}, a.FillNode(ctx, name) })
		return err
	}
	if _, err := n.router.AwaitLocal(ctx); err != nil {
		return err
	}
	n.setDraining(false)
	return nil
}

// nothing is the result of a call that has none.
type nothing struct{}
