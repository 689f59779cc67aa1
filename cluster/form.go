package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd/cluster/internal/gossip"
	"github.com/wpd-io/wpd/fragment"
)

const (
	// formInterval is how often a new node looks again what has become of the
	// cluster, besides when gossip tells of something new.
	formInterval = time.Second
	// waitLogEvery is how often a node that waits for others says so.
	waitLogEvery = 10 * time.Second
	// namePatiences is for how many of Config.Patience a node waits for a name to resolve.
	namePatiences = 10
)

// forming is a new node's way into a cluster. What decides is the create of
// cluster.json: it names the cluster and its founders, and whoever reads
// itself there bootstraps raft with exactly those, at once or after any number
// of crashes. So nothing rests on who saw whom when.
type forming struct {
	m        *Member
	began    time.Time
	nameless time.Time       // when a name to join was last seen without an address
	said     time.Time       // when the latest log line was
	checked  map[string]bool // whose probe objects were read
}

// form returns the founders if this node is one, and nil if it has to join
// those who are there.
func (m *Member) form(ctx context.Context) ([]founder, error) {
	if err := m.createProbe(ctx); err != nil {
		return nil, err
	}
	f := forming{m: m, began: time.Now(), said: time.Now(), checked: make(map[string]bool)}
	for {
		changed := m.gossip.Changed()
		founders, done, err := f.step(ctx)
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

// createProbe makes this node's probe object, before anybody hears of the node.
func (m *Member) createProbe(ctx context.Context) (err error) {
	var nonce fragment.Nonce
	if m.me, nonce, err = m.me.probe(m.stores.Stable); err != nil {
		return err
	}
	key := fragment.ProbeKey(m.me.Identity)
	err = createJSON(ctx, m.config.Bucket, key, probeObject{Version: recordVersion, Identity: m.me.Identity, Nonce: nonce.String()})
	if errors.Is(err, fs.ErrExist) {
		return &CopiedError{Dir: m.config.Dir, Identity: m.me.Identity, Key: key}
	}
	if err != nil {
		return fmt.Errorf("create %s: %w", key, err)
	}
	return m.announce(ctx, gossip.Meta{Expect: m.config.Expect, Probe: nonce})
}

// announce lets other nodes find this one, and looks for them.
func (m *Member) announce(ctx context.Context, mine gossip.Meta) error {
	ctx, cancel := context.WithTimeout(ctx, namePatiences*m.config.Patience)
	defer cancel()
	if err := m.gossip.AwaitName(ctx); err != nil {
		return err
	}
	mine.GRPC, mine.Raft = m.config.Info.GRPC, m.streams.Self().HostPort
	if err := m.gossip.Start(m.me.Identity, mine); err != nil {
		return err
	}
	m.spawn(func() { m.gossip.Discover(m.gossipAddresses) })
	return nil
}

// gossipAddresses returns where the members that the metadata knows listened
// for gossip.
func (m *Member) gossipAddresses() (addrs []string) {
	for _, n := range m.roster.all() {
		if !n.Removed && n.Gossip != "" && n.Identity != m.me.Identity {
			addrs = append(addrs, n.Gossip)
		}
	}
	return addrs
}

// step looks at bucket and gossip, and does what can be done.
func (f *forming) step(ctx context.Context) (founders []founder, done bool, err error) {
	m := f.m
	nodes := m.gossip.Nodes()
	// Read after gossip was looked at: who tells of a cluster has created it
	// before.
	there, err := readClusterObject(ctx, m.config.Bucket)
	switch {
	case err != nil:
		return nil, false, err
	case !there.id.IsZero():
		return f.belong(there, nodes)
	case m.me.Joined:
		return nil, false, &OtherClusterError{Dir: m.config.Dir, BucketURL: m.config.BucketURL, Mine: m.me.cluster, WasURL: m.me.BucketURL}
	}
	for _, n := range nodes {
		if !n.Cluster.IsZero() {
			return nil, false, f.unshared(fragment.ClusterKey, n.Identity)
		}
	}
	switch {
	case m.config.Bootstrap, m.config.Expect == 1:
		founders = []founder{f.self()}
	case m.config.Expect > 1:
		founders, err = f.expect(ctx, nodes)
	default:
		f.say("waiting for a cluster to join", "join", m.config.Join)
	}
	if len(founders) == 0 || err != nil {
		return nil, false, err
	}
	if err := f.found(ctx, founders); err != nil {
		return nil, false, err
	}
	return f.step(ctx) // it is there now
}

func (f *forming) self() founder {
	return founder{Identity: f.m.me.Identity, Raft: f.m.streams.Self().HostPort}
}

func (f *forming) unshared(key, writer string) error {
	return &UnsharedBucketError{BucketURL: f.m.config.BucketURL, Key: key, Writer: writer, Reader: f.m.me.Identity}
}

func (f *forming) say(msg string, args ...any) {
	if time.Since(f.said) >= waitLogEvery {
		f.said = time.Now()
		f.m.logger.Info(msg, args...)
	}
}

// belong finds this node's place in the cluster that the bucket belongs to.
func (f *forming) belong(there clusterObject, nodes []gossip.Node) (founders []founder, done bool, err error) {
	m := f.m
	switch {
	case there.founded(m.me.Identity):
		founders, done = there.Founders, true
	case there.id == m.me.cluster && !m.me.Joined:
		// Made by this node before it had a network.
		founders, done = []founder{f.self()}, true
	case slices.ContainsFunc(nodes, func(n gossip.Node) bool { return n.Member && n.Cluster == there.id }):
		done = true
	case len(m.config.Join) == 0 || f.gaveUp():
		return nil, false, &NoGroupError{BucketURL: m.config.BucketURL, Cluster: there.id, Join: m.config.Join}
	default:
		f.say("waiting for a member of the cluster", "cluster", there.id, "join", m.config.Join)
		return nil, false, nil
	}
	if m.me, err = m.me.adopt(m.stores.Stable, there.id); err != nil {
		return nil, false, err
	}
	m.gossip.Update(func(t *gossip.Meta) { t.Cluster = there.id })
	return founders, true, nil
}

// gaveUp reports whether this node has looked for a member long enough. Time in which a name
// to join has no address does not count, up to a limit.
func (f *forming) gaveUp() bool {
	if f.m.gossip.Unresolved() {
		f.nameless = time.Now()
	}
	patience := f.m.config.Patience
	return time.Since(f.began) > patience && time.Since(f.nameless) > patience || time.Since(f.began) > namePatiences*patience
}

// found makes the cluster, if nobody else has: the next look finds out.
func (f *forming) found(ctx context.Context, founders []founder) error {
	err := createJSON(ctx, f.m.config.Bucket, fragment.ClusterKey, clusterObject{
		Version: recordVersion, Cluster: f.m.me.Cluster, Founders: founders,
	})
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("create %s: %w", fragment.ClusterKey, err)
	}
	return nil
}

// expect returns the founders if all expected nodes are there and this one's
// identity is the lowest, so that it is to make the cluster. Which one does it
// does not matter, but that it is one saves the others a request. No node of
// these belongs to a cluster.
func (f *forming) expect(ctx context.Context, nodes []gossip.Node) ([]founder, error) {
	m := f.m
	fresh := []gossip.Node{{Identity: m.me.Identity, Meta: gossip.Meta{Raft: m.streams.Self().HostPort}}}
	for _, n := range nodes {
		if err := f.checkProbe(ctx, n); err != nil {
			return nil, err
		}
		if n.Expect == m.config.Expect {
			fresh = append(fresh, n)
		}
	}
	slices.SortFunc(fresh, func(a, b gossip.Node) int { return strings.Compare(a.Identity, b.Identity) })
	if ok, err := f.distinct(fresh); !ok {
		return nil, err
	}
	if len(fresh) < m.config.Expect {
		f.say("waiting for other new nodes", "expect", m.config.Expect, "found", identities(fresh))
		return nil, nil
	}
	founders := make([]founder, 0, m.config.Expect)
	for _, n := range fresh[:m.config.Expect] {
		founders = append(founders, founder{Identity: n.Identity, Raft: n.Raft})
	}
	if fresh[0].Identity != m.me.Identity {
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

// distinct tells whether all nodes, in the order of their identities, have names
// of their own. Of two with one name, the later one errs, after a while: a node
// that was wiped is seen as two until gossip has noticed.
func (f *forming) distinct(nodes []gossip.Node) (bool, error) {
	holders := make(map[string]string)
	for _, n := range nodes {
		name := nameOf(n.Identity)
		holder, taken := holders[name]
		if !taken {
			holders[name] = n.Identity
			continue
		}
		if n.Identity == f.m.me.Identity && time.Since(f.began) > f.m.config.Patience {
			return false, &NameTakenError{Name: name, Holder: holder, New: true}
		}
		f.say("two new nodes have one name", "name", name, "identities", []string{holder, n.Identity})
		return false, nil
	}
	return true, nil
}

// checkProbe makes sure that a node's probe object can be read here. It was
// there before gossip told of the node.
func (f *forming) checkProbe(ctx context.Context, n gossip.Node) error {
	if f.checked[n.Identity] {
		return nil
	}
	key := fragment.ProbeKey(n.Identity)
	var p probeObject
	_, err := readJSON(ctx, f.m.config.Bucket, key, &p)
	_, strange := errors.AsType[*BucketError](err)
	switch {
	case err != nil && !strange:
		return err
	case strange || p.Nonce != n.Probe.String():
		return f.unshared(key, n.Identity)
	}
	f.checked[n.Identity] = true
	return nil
}
