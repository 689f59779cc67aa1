package gossip

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/wpd-io/wpd/cluster/raftlog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/base/waits"
	"github.com/wpd-io/wpd/internal/telemetry"
)

const (
	// gossipLabel keeps memberlists of other programs out.
	gossipLabel = "wpd.gossip.v1"
	// gossipNodesMax bounds the nodes that are remembered; others are ignored.
	gossipNodesMax = 1024

	lookupTimeout     = 5 * time.Second
	gossipTimeout     = 3 * time.Second        // for one TCP exchange
	leaveTimeout      = 500 * time.Millisecond // for announcing that this node stops
	discoverAlone     = time.Second            // between discovery rounds while no other node is known
	discoverConnected = 10 * time.Second       // between discovery rounds otherwise
	announceWithin    = time.Second
)

// Network is where gossip listens and dials. If it also has the LookupHost method
// of net.Resolver, gossip resolves host names with it.
type Network interface {
	Listen(addr string) (net.Listener, error)
	Dial(ctx context.Context, addr string) (net.Conn, error)
	ListenPacket(addr string) (net.PacketConn, error)
}

// Config configures a Gossip. Addresses are host:port.
type Config struct {
	Network   Network
	Listen    string        // for both TCP and UDP
	Advertise string        // what other nodes dial; empty: the listener's address
	Join      []string      // gossip addresses of other nodes
	Heartbeat time.Duration // raft's; the gossip and probe intervals scale with it
	Logger    *slog.Logger

	Encryption Encryption
}

// memberList is a *memberlist.Memberlist. If Gossip named that type, the compiler would compile its generic B-tree
// again in every package that can reach a node.
type memberList interface {
	Join(addrs []string) (int, error)
	UpdateNode(timeout time.Duration) error
	Leave(timeout time.Duration) error
	Shutdown() error
}

// Gossip only discovers other nodes. Raft decides whether they are members, and whether they
// are healthy.
type Gossip struct {
	config   Config
	identity string
	at       string // the advertised address, as memberlist has resolved it
	net      *transport
	list     memberList
	limit    telemetry.LogLimiter // limits warnings about ignored and unresolved nodes
	updating sync.Mutex           // serializes Update

	mu      sync.Mutex // may be taken while memberlist's lock is held
	mine    Meta
	seen    map[string]Node
	changed waits.Signal // fires when seen changes

	unresolved map[string]bool // the addresses of Config.Join that do not resolve; guarded by mu
}

// Node is another node that gossip considers alive.
type Node struct {
	Identity string
	addr     string // where it listens for gossip
	Meta
}

// Open binds the gossip port. It announces nothing before Start.
func Open(c Config) (*Gossip, error) {
	n, err := openTransport(c.Network, c.Listen, c.Advertise)
	if err != nil {
		return nil, fmt.Errorf("listen for gossip at %s: %w", c.Listen, err)
	}
	return &Gossip{config: c, net: n, seen: make(map[string]Node), unresolved: make(map[string]bool)}, nil
}

// Start begins to announce this node.
func (g *Gossip) Start(identity string, mine Meta) (err error) {
	g.identity, g.mine = identity, mine
	conf := memberlist.DefaultLANConfig()
	conf.Name = identity
	conf.Transport = g.net
	conf.Label = gossipLabel
	conf.TCPTimeout = gossipTimeout
	// With the default heartbeat, these are memberlist's defaults.
	conf.GossipInterval, conf.ProbeInterval = g.config.Heartbeat/3, g.config.Heartbeat*5/3
	conf.DeadNodeReclaimTime = time.Nanosecond // a dead node may return at once with a new address
	conf.Delegate, conf.Events, conf.Alive = metaDelegate{g}, eventDelegate{g}, aliveDelegate{g}
	conf.Logger = raftlog.Memberlist(g.config.Logger)
	if err := g.encrypt(conf); err != nil {
		return fmt.Errorf("start gossip: %w", err)
	}
	list, err := memberlist.Create(conf)
	if err != nil {
		return fmt.Errorf("start gossip: %w", err)
	}
	g.list = list
	g.at = list.LocalNode().Address()
	return nil
}

// AwaitName waits until the advertised name resolves, which Start needs. The name of a new
// pod or machine often appears in DNS only after its process has started.
func (g *Gossip) AwaitName(ctx context.Context) error {
	var limit telemetry.LogLimiter
	for {
		try, cancel := context.WithTimeout(ctx, lookupTimeout)
		_, _, err := lookup(try, g.config.Network, g.net.advertise)
		cancel()
		if _, dns := errors.AsType[*net.DNSError](err); !dns {
			return err
		}
		if _, ok := limit.Allow(); ok {
			g.config.Logger.Warn("waiting for the advertised gossip name to resolve", "addr", g.net.advertise, "err", err)
		}
		if retry.Sleep(ctx, discoverAlone) != nil {
			return fmt.Errorf("the advertised gossip address %s does not resolve: %w", g.net.advertise, err)
		}
	}
}

// Unresolved reports whether a name of Config.Join had no address when it was last looked up.
func (g *Gossip) Unresolved() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.unresolved) > 0
}

func (g *Gossip) noteLookup(addr string, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, dns := errors.AsType[*net.DNSError](err); dns && slices.Contains(g.config.Join, addr) {
		g.unresolved[addr] = true
	} else {
		delete(g.unresolved, addr)
	}
}

// Started reports whether Start has succeeded.
func (g *Gossip) Started() bool { return g.list != nil }

// Addr returns the gossip address that this node advertises.
func (g *Gossip) Addr() string { return g.net.advertise }

// Close tells the others that this node stops.
func (g *Gossip) Close() error {
	if g.list == nil {
		return g.net.Shutdown()
	}
	_ = g.list.Leave(leaveTimeout) // otherwise their probes notice it
	return g.list.Shutdown()
}

// Update changes the Meta that this node publishes.
func (g *Gossip) Update(change func(*Meta)) {
	g.updating.Lock()
	defer g.updating.Unlock()
	g.mu.Lock()
	before := g.mine
	change(&g.mine)
	same := g.mine == before
	g.mu.Unlock()
	if !same {
		_ = g.list.UpdateNode(announceWithin) // the broadcast continues after the timeout
	}
}

// Nodes returns the other live nodes, sorted by identity.
func (g *Gossip) Nodes() []Node {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.SortedFunc(maps.Values(g.seen), func(a, b Node) int { return strings.Compare(a.Identity, b.Identity) })
}

// Node returns the node with an identity, if gossip knows it.
func (g *Gossip) Node(identity string) (Node, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	n, ok := g.seen[identity]
	return n, ok
}

// Changed returns a channel that is closed when Nodes has changed.
func (g *Gossip) Changed() <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.changed.Wait()
}

// Discover keeps contacting the addresses of Config.Join and those that more returns, until
// Close.
func (g *Gossip) Discover(more func() []string) {
	for {
		// Contact them concurrently, because a dead address takes seconds to fail.
		var contacts sync.WaitGroup
		addrs := slices.Concat(g.config.Join, more())
		slices.Sort(addrs)
		for _, addr := range slices.Compact(addrs) {
			contacts.Go(func() { g.Contact(addr) })
		}
		contacts.Wait()
		pause := discoverConnected
		if len(g.Nodes()) == 0 {
			pause = discoverAlone
		}
		if retry.Sleep(g.net.ctx, pause) != nil {
			return
		}
	}
}

// Contact tries to join the nodes at an address, except those that are already known.
func (g *Gossip) Contact(addr string) {
	ctx, cancel := context.WithTimeout(g.net.ctx, lookupTimeout)
	defer cancel()
	ips, port, err := lookup(ctx, g.config.Network, addr)
	g.noteLookup(addr, err)
	if err != nil {
		if _, ok := g.limit.Allow(); ok {
			g.config.Logger.Warn("a node to join is not found", "addr", addr, "err", err)
		}
		return
	}
	for _, ip := range ips {
		at := (&memberlist.Node{Addr: ip, Port: uint16(port)}).Address()
		if !g.knows(at) {
			_, _ = g.list.Join([]string{at}) // memberlist logs the error, and Discover retries
		}
	}
}

func (g *Gossip) knows(addr string) bool {
	if g.at == addr {
		return true
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, n := range g.seen {
		if n.addr == addr {
			return true
		}
	}
	return false
}

// metaDelegate implements memberlist.Delegate.
type metaDelegate struct{ g *Gossip }

func (d metaDelegate) NodeMeta(int) []byte {
	d.g.mu.Lock()
	defer d.g.mu.Unlock()
	return d.g.mine.encode()
}
func (metaDelegate) NotifyMsg([]byte)                {}
func (metaDelegate) GetBroadcasts(int, int) [][]byte { return nil }
func (metaDelegate) LocalState(bool) []byte          { return nil }
func (metaDelegate) MergeRemoteState([]byte, bool)   {}

// aliveDelegate implements memberlist.AliveDelegate.
type aliveDelegate struct{ g *Gossip }

var errIgnored = errors.New("the node is ignored")

// NotifyAlive refuses nodes of other clusters, and peers that are not wpd nodes.
func (f aliveDelegate) NotifyAlive(n *memberlist.Node) error {
	if n.Name == f.g.identity {
		return nil
	}
	m, err := decodeMeta(n.Meta)
	if err == nil {
		err = fsm.CheckNodeName("identity", n.Name)
	}
	if err == nil {
		err = f.g.admit(n.Name, m)
	}
	if err == nil {
		f.g.noteRestart(Node{Identity: n.Name, addr: n.Address(), Meta: m})
		return nil
	}
	if dropped, ok := f.g.limit.Allow(); ok {
		f.g.config.Logger.Warn("a node is ignored", "identity", n.Name, "addr", n.Address(), "err", err, "unlogged", dropped)
	}
	return errIgnored
}

// noteRestart records a later boot of a known node at once. Memberlist ignores a new address
// until it has declared the old one dead, which takes tens of seconds.
func (g *Gossip) noteRestart(n Node) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if old, ok := g.seen[n.Identity]; ok && n.Boot > old.Boot {
		g.seen[n.Identity] = n
		g.changed.Fire()
	}
}

func (g *Gossip) admit(identity string, m Meta) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, known := g.seen[identity]; !known && len(g.seen) == gossipNodesMax {
		return fmt.Errorf("%d nodes are known already", gossipNodesMax)
	}
	if differentClusters(g.mine.Cluster, m.Cluster) {
		return fmt.Errorf("it is of cluster %s, this node is of %s", m.Cluster, g.mine.Cluster)
	}
	return nil
}

// differentClusters reports whether both ids are known and differ.
func differentClusters(a, b fragment.ClusterID) bool { return !a.IsZero() && !b.IsZero() && a != b }

// eventDelegate implements memberlist.EventDelegate.
type eventDelegate struct{ g *Gossip }

func (e eventDelegate) NotifyJoin(n *memberlist.Node)   { e.put(n) }
func (e eventDelegate) NotifyUpdate(n *memberlist.Node) { e.put(n) }

func (e eventDelegate) put(n *memberlist.Node) {
	m, err := decodeMeta(n.Meta)
	if err != nil || n.Name == e.g.identity {
		return
	}
	e.g.mu.Lock()
	defer e.g.mu.Unlock()
	if m.Boot != 0 && m.Boot < e.g.seen[n.Name].Boot {
		return
	}
	e.g.seen[n.Name] = Node{Identity: n.Name, addr: n.Address(), Meta: m}
	e.g.changed.Fire()
}

func (e eventDelegate) NotifyLeave(n *memberlist.Node) {
	e.g.mu.Lock()
	defer e.g.mu.Unlock()
	if x, ok := e.g.seen[n.Name]; ok && x.addr == n.Address() { // otherwise it has restarted at another address
		delete(e.g.seen, n.Name)
		e.g.changed.Fire()
	}
}
