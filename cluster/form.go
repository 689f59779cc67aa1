package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd/cluster/gossip"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/checked"
)

const (
	// formInterval is how often a new node checks the bucket and gossip again. It also checks
	// whenever gossip reports a change.
	formInterval = time.Second
	// waitLogEvery is how often a node logs that it is waiting for other nodes.
	waitLogEvery = 10 * time.Second
	// resolvePatienceFactor times Config.Patience is how long a node waits for a host name to
	// resolve.
	resolvePatienceFactor = 10
)

// bootstrapper decides whether a new node founds a cluster or joins one. Only the conditional
// create of cluster.json decides: the object names the cluster and its founders. Each node
// that finds itself among them bootstraps Raft with exactly that list, even after crashes. So
// safety does not depend on which nodes saw each other in gossip.
type bootstrapper struct {
	g            *raftBackend
	began        time.Time
	unresolvedAt time.Time       // when a host name of Config.Join last failed to resolve
	loggedAt     time.Time       // when it last logged that it is waiting
	checked      map[string]bool // the nodes whose probe objects it has verified
}

// form returns the founders if this node is one of them, and nil if it must join an existing
// cluster.
func (g *raftBackend) form(ctx context.Context) ([]checked.Founder, error) {
	if err := g.createProbe(ctx); err != nil {
		return nil, err
	}
	b := bootstrapper{g: g, began: time.Now(), loggedAt: time.Now(), checked: make(map[string]bool)}
	for {
		changed := g.gossip.Changed()
		founders, done, err := b.step(ctx)
		if done || err != nil {
			return founders, err
		}
		select {
		case <-changed:
		case <-time.After(formInterval):
		case <-ctx.Done():
			return nil, fmt.Errorf("wait for other nodes: %w", context.Cause(ctx))
		}
	}
}

// createProbe creates this node's probe object, and only then announces the node by gossip.
func (g *raftBackend) createProbe(ctx context.Context) (err error) {
	var nonce fragment.Nonce
	if g.me, nonce, err = g.me.probe(g.stores.Stable); err != nil {
		return err
	}
	key := fragment.ProbeKey(g.me.Identity)
	err = createJSON(ctx, g.config.Bucket, key, checked.ProbeRecord{Version: recordVersion, Identity: g.me.Identity, Nonce: nonce.String()})
	if errors.Is(err, fs.ErrExist) {
		return &CopiedError{Dir: g.config.Dir, Identity: g.me.Identity, Key: key}
	}
	if err != nil {
		return fmt.Errorf("create %s: %w", key, err)
	}
	return g.announce(ctx, gossip.Meta{Expect: g.config.Expect, Probe: nonce})
}

// announce starts gossip, which publishes this node and discovers the others.
func (g *raftBackend) announce(ctx context.Context, mine gossip.Meta) error {
	ctx, cancel := context.WithTimeout(ctx, resolvePatienceFactor*g.config.Patience)
	defer cancel()
	if err := g.gossip.AwaitName(ctx); err != nil {
		return err
	}
	mine.GRPC, mine.Raft = g.config.Info.GRPC, g.streams.Self().HostPort
	if err := g.gossip.Start(g.me.Identity, mine); err != nil {
		return err
	}
	g.spawn(func() { g.gossip.Discover(g.gossipAddresses) })
	return nil
}

// gossipAddresses returns where the members that the metadata knows listened
// for gossip.
func (g *raftBackend) gossipAddresses() (addrs []string) {
	for _, n := range g.roster.all() {
		if !n.Removed && n.Gossip != "" && n.Identity != g.me.Identity {
			addrs = append(addrs, n.Gossip)
		}
	}
	return addrs
}

// gossipedGRPC returns a node's gRPC address according to gossip, or "".
func (g *raftBackend) gossipedGRPC(identity string) string {
	n, _ := g.gossip.Node(identity)
	return n.GRPC
}

// step checks the bucket and gossip once, and founds the cluster if this node should.
func (b *bootstrapper) step(ctx context.Context) (founders []checked.Founder, done bool, err error) {
	g := b.g
	nodes := g.gossip.Nodes()
	// The bucket is read after gossip. A node gossips a cluster id only after cluster.json
	// exists, so a missing object then proves that the bucket is not shared.
	there, err := readClusterObject(ctx, g.config.Bucket)
	switch {
	case err != nil:
		return nil, false, err
	case !there.id.IsZero():
		return b.resolveCluster(there, nodes)
	case g.me.Joined:
		return nil, false, &OtherClusterError{Dir: g.config.Dir, BucketURL: g.config.BucketURL, Mine: g.me.cluster, WasURL: g.me.BucketURL}
	}
	for _, n := range nodes {
		if !n.Cluster.IsZero() {
			return nil, false, b.unshared(fragment.ClusterKey, n.Identity)
		}
	}
	switch {
	case g.config.Bootstrap, g.config.Expect == 1:
		founders = []checked.Founder{b.self()}
	case g.config.Expect > 1:
		founders, err = b.expectedFounders(ctx, nodes)
	default:
		b.logWaiting("waiting for a cluster to join", "join", g.config.Join)
	}
	if len(founders) == 0 || err != nil {
		return nil, false, err
	}
	if err := b.createCluster(ctx, founders); err != nil {
		return nil, false, err
	}
	return b.step(ctx) // cluster.json exists now
}

func (b *bootstrapper) self() checked.Founder {
	return checked.Founder{Identity: b.g.me.Identity, Raft: b.g.streams.Self().HostPort}
}

func (b *bootstrapper) unshared(key, writer string) error {
	return &UnsharedBucketError{BucketURL: b.g.config.BucketURL, Key: key, Writer: writer, Reader: b.g.me.Identity}
}

func (b *bootstrapper) logWaiting(msg string, args ...any) {
	if time.Since(b.loggedAt) >= waitLogEvery {
		b.loggedAt = time.Now()
		b.g.logger.Info(msg, args...)
	}
}

// resolveCluster decides whether this node founds or joins the cluster that cluster.json
// names. done is false while it must wait for a member to appear.
func (b *bootstrapper) resolveCluster(there clusterObject, nodes []gossip.Node) (founders []checked.Founder, done bool, err error) {
	g := b.g
	switch {
	case there.founded(g.me.Identity):
		founders, done = there.Founders, true
	case there.id == g.me.cluster && !g.me.Joined:
		// This node founded the cluster before it had a network.
		founders, done = []checked.Founder{b.self()}, true
	case slices.ContainsFunc(nodes, func(n gossip.Node) bool { return n.Member && n.Cluster == there.id }):
		done = true
	case len(g.config.Join) == 0 || b.timedOut():
		return nil, false, &NoGroupError{BucketURL: g.config.BucketURL, Cluster: there.id, Join: g.config.Join}
	default:
		b.logWaiting("waiting for a member of the cluster", "cluster", there.id.String(), "join", g.config.Join)
		return nil, false, nil
	}
	if g.me, err = g.me.adopt(g.stores.Stable, there.id); err != nil {
		return nil, false, err
	}
	g.gossip.Update(func(t *gossip.Meta) { t.Cluster = there.id })
	return founders, true, nil
}

// timedOut reports whether this node has looked for a member long enough. The wait is
// extended, up to a limit, while a host name of Config.Join does not resolve.
func (b *bootstrapper) timedOut() bool {
	if b.g.gossip.Unresolved() {
		b.unresolvedAt = time.Now()
	}
	patience := b.g.config.Patience
	return time.Since(b.began) > patience && time.Since(b.unresolvedAt) > patience || time.Since(b.began) > resolvePatienceFactor*patience
}

// createCluster tries to create cluster.json. Another node may have been first; the next step
// reads the result.
func (b *bootstrapper) createCluster(ctx context.Context, founders []checked.Founder) error {
	err := createJSON(ctx, b.g.config.Bucket, fragment.ClusterKey, checked.ClusterRecord{
		Version: recordVersion, Cluster: b.g.me.Cluster, Founders: founders,
	})
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("create %s: %w", fragment.ClusterKey, err)
	}
	return nil
}

// expectedFounders returns the founders if all expected nodes are present and this node has
// the lowest identity. Any founder could safely create cluster.json; choosing one saves the
// others a request. None of nodes belongs to a cluster yet.
func (b *bootstrapper) expectedFounders(ctx context.Context, nodes []gossip.Node) ([]checked.Founder, error) {
	g := b.g
	fresh := []gossip.Node{{Identity: g.me.Identity, Meta: gossip.Meta{Raft: g.streams.Self().HostPort}}}
	for _, n := range nodes {
		if err := b.checkProbe(ctx, n); err != nil {
			return nil, err
		}
		if n.Expect == g.config.Expect {
			fresh = append(fresh, n)
		}
	}
	slices.SortFunc(fresh, func(a, b gossip.Node) int { return strings.Compare(a.Identity, b.Identity) })
	if ok, err := b.distinctNames(fresh); !ok {
		return nil, err
	}
	if len(fresh) < g.config.Expect {
		b.logWaiting("waiting for other new nodes", "expect", g.config.Expect, "found", identities(fresh))
		return nil, nil
	}
	founders := make([]checked.Founder, 0, g.config.Expect)
	for _, n := range fresh[:g.config.Expect] {
		founders = append(founders, checked.Founder{Identity: n.Identity, Raft: n.Raft})
	}
	if fresh[0].Identity != g.me.Identity {
		return nil, nil
	}
	return founders, nil
}

func identities(nodes []gossip.Node) (out []string) {
	for _, n := range nodes {
		out = append(out, n.Identity)
	}
	return out
}

// distinctNames reports whether the nodes, sorted by identity, all have different names. If
// two share a name, the one with the higher identity fails, but only after Config.Patience:
// gossip shows a wiped node under both identities for a while.
func (b *bootstrapper) distinctNames(nodes []gossip.Node) (bool, error) {
	holders := make(map[string]string)
	for _, n := range nodes {
		name := nameOf(n.Identity)
		holder, taken := holders[name]
		if !taken {
			holders[name] = n.Identity
			continue
		}
		if n.Identity == b.g.me.Identity && time.Since(b.began) > b.g.config.Patience {
			return false, &NameTakenError{Name: name, Holder: holder, New: true}
		}
		b.logWaiting("two new nodes have one name", "name", name, "identities", []string{holder, n.Identity})
		return false, nil
	}
	return true, nil
}

// checkProbe checks that this node can read another node's probe object. That node created the
// object before it started to gossip.
func (b *bootstrapper) checkProbe(ctx context.Context, n gossip.Node) error {
	if b.checked[n.Identity] {
		return nil
	}
	key := fragment.ProbeKey(n.Identity)
	var p checked.ProbeRecord
	_, err := readJSON(ctx, b.g.config.Bucket, key, &p)
	_, invalid := errors.AsType[*BucketError](err)
	switch {
	case err != nil && !invalid:
		return err
	case invalid || p.Nonce != n.Probe.String():
		return b.unshared(key, n.Identity)
	}
	b.checked[n.Identity] = true
	return nil
}
