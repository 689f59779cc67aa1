package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/server"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/api"
)

// The methods of this file serve an operator's calls about the cluster. They forward a call that
// the leader or another node must serve.
var _ server.Cluster = clusterCalls{}

// Cluster returns the state of the cluster, as this node sees it.
func (n *Node) Cluster(context.Context) (*adminv1.GetClusterResponse, error) {
	m := n.member
	r := &adminv1.GetClusterResponse{NodeId: m.Name(), ClusterId: m.ClusterID().String()}
	zone, zones := n.majorityZone()
	r.MajorityZone, r.Zones = zone, uint32(zones)
	leader := m.Leader()
	for _, x := range m.Members() {
		if x.Role == cluster.RoleVoter {
			r.Voters++
		}
	}
	m.View(func(s *fsm.State) {
		c := s.Cluster()
		r.Incarnation, r.FeatureLevel, r.RaftIndex, r.Logs = c.Incarnation, c.Feature, s.AppliedIndex(), uint64(s.UserLogCount())
		r.FeatureLevelMax = featureMax(s)
		for x := range s.Nodes() {
			if !x.Removed {
				r.Nodes++
			}
			if x.Identity == leader {
				r.LeaderNodeId = x.Name
			}
		}
		for x := range s.Unsealed() {
			if x.State == fsm.ChainOpen {
				r.ChainsOpen++
			} else {
				r.ChainsSealing++
			}
		}
		r.ChainsSealed = uint64(s.ChainCount()) - r.ChainsOpen - r.ChainsSealing
	})
	return r, nil
}

// featureMax is the highest feature level that every node knows.
func featureMax(s *fsm.State) uint64 {
	level := uint64(fsm.FeatureLevel)
	for n := range s.Nodes() {
		if !n.Removed {
			level = min(level, n.Feature)
		}
	}
	return level
}

// Nodes lists the members. Only the leader knows their leases and loads. A read-only instance lists only itself.
func (n *Node) Nodes(ctx context.Context) ([]*adminv1.Node, error) {
	nodes, err := listNodes(ctx, n)
	if len(nodes) > 1 && !rpc.Forwarded(ctx) { // a forwarded call cannot ask further nodes
		markUnsealable(ctx, n, nodes)
	}
	return nodes, err
}

// listNodes is Nodes with what the leader knows.
func listNodes(ctx context.Context, n *Node) ([]*adminv1.Node, error) {
	if n.cfg.ReadOnly {
		return []*adminv1.Node{n.readOnlyNode()}, nil
	}
	if !n.member.Leads() {
		return nodesViaLeader(ctx, n)
	}
	// Raft hangs with the disk, so this node may not know that another one leads by now.
	if err := cluster.Stalled(n.member); err != nil && n.peers != nil {
		return nil, notNow("list the nodes at "+n.member.Name(), err)
	}
	standings, err := n.member.Standings(ctx)
	if err != nil {
		return nil, notNow("ask who is there", err)
	}
	if n.peers == nil { // it renews no lease, and holds them all while it leads
		own := cluster.Standing{Identity: n.member.Identity(), Alive: true}
		if logs := n.router.Local(); logs != nil {
			r := logs.Report()
			own.Report = cluster.Report{Logs: r.Logs, BytesPerSec: r.BytesPerSec, Draining: n.drained.Load()}
		}
		n.member.View(func(s *fsm.State) { own.Applied = s.AppliedIndex() })
		standings = []cluster.Standing{own}
	}
	members := make(map[string]cluster.MemberInfo)
	for _, x := range n.member.Members() {
		members[x.Identity] = x
	}
	var all []*adminv1.Node
	n.member.View(func(s *fsm.State) {
		for node := range s.Nodes() {
			if node.Removed {
				continue
			}
			x := nodeOf(node, members[node.Identity])
			for c := range s.Unsealed() {
				if c.Node == node.Identity && c.State == fsm.ChainOpen {
					x.ChainEpochs = append(x.ChainEpochs, uint64(c.Epoch))
				}
			}
			for _, t := range standings {
				if t.Identity == node.Identity {
					stand(x, t, s.AppliedIndex())
				}
			}
			all = append(all, x)
		}
	})
	slices.SortFunc(all, func(a, b *adminv1.Node) int { return cmp.Compare(a.NodeId, b.NodeId) })
	if n.peers != nil {
		markSick(n.member, all)
		n.peers.markWrongAddresses(ctx, all)
	}
	return all, nil
}

// leaderPoll is how often a question to the leader checks whether that node still leads.
const leaderPoll = 100 * time.Millisecond

// nodesViaLeader asks the leader for its list of nodes. It gives up when that node no longer leads, because a silent
// one would hold the question until the connection times out. The caller may then ask again.
func nodesViaLeader(ctx context.Context, n *Node) ([]*adminv1.Node, error) {
	leader := n.member.Leader()
	asking, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		for retry.Sleep(asking, leaderPoll) == nil {
			if n.member.Leader() != leader {
				cancel()
			}
		}
	})
	nodes, err := viaLeader(asking, n, func(a *client.Admin) ([]*adminv1.Node, error) { return a.Nodes(asking) })
	replaced := asking.Err() != nil && ctx.Err() == nil
	cancel()
	watching.Wait()
	if err != nil && replaced {
		return nil, fmt.Errorf("%w: the leader has changed meanwhile", api.ErrUnavailable)
	}
	return nodes, err
}

func nodeOf(n *fsm.Node, m cluster.MemberInfo) *adminv1.Node {
	role := "none"
	switch {
	case m.Leader:
		role = "leader"
	case m.Identity != "":
		role = string(m.Role)
	}
	return &adminv1.Node{
		NodeId: n.Name, Identity: n.Identity, GrpcAddr: n.GRPC, HttpAddr: n.HTTP, RaftAddr: n.Raft, GossipAddr: n.Gossip,
		Zone: n.Zone, Version: n.Version, Boot: n.Boot, Role: role, FeatureLevelMax: n.Feature,
	}
}

// stand adds what the leader knows of a node.
func stand(x *adminv1.Node, t cluster.Standing, index uint64) {
	x.BucketFails = t.Alive && t.Report.BucketFails
	x.LeaseHeld, x.LeaseAgeMicros = t.Alive, uint64(max(t.Age, 0).Microseconds())
	x.RaftIndex, x.Trails = t.Applied, index-min(index, t.Applied)
	x.Logs, x.BytesPerSecond, x.Draining = t.Report.Logs, t.Report.BytesPerSec, t.Report.Draining
}

// find returns the node of a name that is a member.
func (n *Node) find(name string) (*fsm.Node, error) {
	var found *fsm.Node
	var names []string
	n.member.View(func(s *fsm.State) {
		for x := range s.Nodes() {
			if x.Removed {
				continue
			}
			if names = append(names, x.Name); x.Name == name || x.Identity == name {
				found = x
			}
		}
	})
	if found == nil {
		return nil, fmt.Errorf("node %q: %w; there are %s", name, api.ErrNotFound, strings.Join(names, ", "))
	}
	return found, nil
}

// RemoveNode permanently removes a node from the cluster. The call is forwarded to the leader.
func (n *Node) RemoveNode(ctx context.Context, name string) (string, error) {
	if err := n.writable(); err != nil {
		return "", err
	}
	identity, err := n.findRemovable(name)
	if err != nil {
		return "", err
	}
	if !n.member.Leads() {
		return viaLeader(ctx, n, func(a *client.Admin) (string, error) { return a.RemoveNode(ctx, name) })
	}
	return identity, refusal("remove node "+name, n.member.Remove(ctx, identity))
}

// findRemovable returns the identity of a node of the metadata, or else of one that only the Raft group has,
// because it ended between its join and its registration.
func (n *Node) findRemovable(name string) (identity string, _ error) {
	x, err := n.find(name)
	if err == nil {
		return x.Identity, nil
	}
	for _, m := range n.member.Members() {
		if m.Name == name || m.Identity == name {
			return m.Identity, nil
		}
	}
	return "", err
}

// TransferLeader makes the named node the leader, or any other node if name is empty. The call is
// forwarded to the leader.
func (n *Node) TransferLeader(ctx context.Context, name string) (string, error) {
	if err := n.writable(); err != nil {
		return "", err
	}
	identity := ""
	if name != "" {
		x, err := n.find(name)
		if err != nil {
			return "", err
		}
		if err := refuseIfSick(n.member, x, "it would give the leadership back, so choose another node"); err != nil {
			return "", err
		}
		identity = x.Identity
	}
	if !n.member.Leads() {
		return viaLeader(ctx, n, func(a *client.Admin) (string, error) { return a.TransferLeader(ctx, name) })
	}
	if err := n.member.TransferLeader(ctx, identity); err != nil {
		return "", refusal("transfer leadership", err)
	}
	// Confirm waits until this member knows the new leader.
	if err := n.member.Confirm(ctx); err != nil {
		return "", notNow("find out who leads", err)
	}
	c, err := n.Cluster(ctx)
	return c.GetLeaderNodeId(), err
}

// SaveSnapshot writes the metadata. It first asks the writers to cut their
// chains. The metadata then record how far each chain reaches, so a restore detects a bucket that
// holds less. SaveSnapshot does not wait for a writer that fails to respond in time. The metadata
// then show that the cut was requested but not made.
//
// After an *api.IncompleteError the snapshot is complete and can be restored, but the logs that the
// error names may have acknowledged entries that are only in journals.
func (n *Node) SaveSnapshot(ctx context.Context, w io.Writer) error {
	if err := n.cutForSnapshot(ctx); err != nil {
		return err
	}
	var incomplete []string
	n.member.View(func(s *fsm.State) { incomplete = backup.IncompleteLogs(s) })
	if err := n.member.Snapshot(ctx, w); err != nil || len(incomplete) == 0 {
		return refusal("save the metadata", err)
	}
	return &api.IncompleteError{Logs: incomplete}
}

// cutForSnapshot asks the writers to upload and cut, and waits up to snapshotCutsWait for them.
func (n *Node) cutForSnapshot(ctx context.Context) error {
	if err := n.writable(); err != nil {
		return err
	}
	if err := n.member.Confirm(ctx); err != nil {
		return refusal("save the metadata", err)
	}
	var before uint64
	n.member.View(func(s *fsm.State) { before = s.Collection().CutsRequested })
	cutting, cancel := context.WithTimeout(ctx, snapshotCutsWait)
	defer cancel()
	_, err := n.router.AwaitLocal(cutting)
	if err == nil {
		err = n.gc.CutOpenChains(cutting)
	}
	if err != nil {
		n.cfg.Logger.Warn("the saved metadata may not know the newest fragments", "err", err)
		// Without the request, an earlier cut would pass for an upload of all that is in journals.
		var unasked bool
		n.member.View(func(s *fsm.State) { unasked = s.Collection().CutsRequested == before })
		if unasked {
			if _, err := n.member.Propose(ctx, fsm.NewRequestCuts()); err != nil {
				return notNow("ask the writers to upload", err)
			}
		}
	}
	return nil
}

// snapshotCutsWait is short, because a snapshot is most wanted when a cluster is in trouble.
const snapshotCutsWait = 3 * time.Second

// UpgradeCluster raises the feature level to the highest one that all nodes support. If it cannot,
// because some nodes run an older version than this one, the error matches api.ErrForbidden and
// names them.
func (n *Node) UpgradeCluster(ctx context.Context) (from, level uint64, err error) {
	if err := n.writable(); err != nil {
		return 0, 0, err
	}
	if _, err := n.router.AwaitLocal(ctx); err != nil { // the migration comes first
		return 0, 0, err
	}
	if err := n.member.Confirm(ctx); err != nil {
		return 0, 0, notNow("find out what all nodes know", err)
	}
	var older []string
	n.member.View(func(s *fsm.State) {
		from, level = s.Cluster().Feature, featureMax(s)
		for _, x := range fsm.NodesBehind(s, fsm.FeatureLevel) {
			older = append(older, x.Name)
		}
	})
	if level <= from && len(older) > 0 {
		return from, from, fmt.Errorf("%w: the cluster stays at feature level %d, because these nodes run an older version: %s; restart them with this version, or remove them",
			api.ErrForbidden, from, strings.Join(older, ", "))
	}
	if level <= from {
		return from, from, nil
	}
	_, err = n.member.Propose(ctx, fsm.NewSetFeature(from, level))
	return from, level, refusal("raise the feature level", err)
}

// viaLeader has the leader answer a question. One that another node has passed
// on already ends here: leadership has moved meanwhile.
func viaLeader[T any](ctx context.Context, n *Node, f func(*client.Admin) (T, error)) (T, error) {
	leader := n.member.Leader()
	if leader == "" {
		var none T
		return none, fmt.Errorf("%w: no leader is known", api.ErrUnavailable)
	}
	return viaNode(ctx, n, leader, f)
}

// viaNode has another node answer a question.
func viaNode[T any](ctx context.Context, n *Node, identity string, f func(*client.Admin) (T, error)) (answer T, err error) {
	if rpc.Forwarded(ctx) {
		return answer, fmt.Errorf("%w: who has to do it has changed meanwhile", api.ErrUnavailable)
	}
	addr := n.router.AddressOf(identity)
	if addr == "" {
		return answer, fmt.Errorf("%w: node %s has no address", api.ErrUnavailable, identity)
	}
	a, err := client.DialAdmin(ctx, client.Config{
		Addrs: []string{addr}, Callee: func(string) string { return identity },
		Forwarded: true, Dialer: n.credentials.dialer(), Logger: n.cfg.Logger,
	})
	if err != nil {
		return answer, err
	}
	defer func() { err = errors.Join(err, a.Close()) }()
	return f(a)
}

// notNow says what could not be done now.
func notNow(what string, err error) error {
	return fmt.Errorf("%w: %s: %w", api.ErrUnavailable, what, err)
}

// refusal puts an error of package cluster into words that cross the wire.
func refusal(what string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, cluster.ErrUncertain):
		return fmt.Errorf("%w: %s: %w", api.ErrUncertain, what, err)
	case errors.Is(err, cluster.ErrRefused):
		return fmt.Errorf("%w: %s: %w", api.ErrForbidden, what, err)
	}
	if _, ok := errors.AsType[*cluster.MemberError](err); ok {
		return fmt.Errorf("%w: %s: %w", api.ErrForbidden, what, err)
	}
	if e, ok := errors.AsType[*fsm.LevelError](err); ok {
		return &api.LevelError{Need: e.Need, Have: e.Have}
	}
	return notNow(what, err)
}
