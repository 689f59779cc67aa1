package peer

import (
	"context"
	"errors"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/rpc"
	peerv1 "github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
)

// Client asks other nodes. Safe for concurrent use.
type Client struct {
	cfg    Config
	ctx    context.Context // ends with Close
	cancel context.CancelCauseFunc

	mu       sync.Mutex // guards what follows
	cluster  string
	identity string
	nodes    map[health.Callee]*node
	conns    map[*conn]struct{}
	clock    uint64 // counts uses of nodes
	closed   bool
}

// node is the connections to one callee. Two nodes may have the same address in the metadata, if one of them is gone.
// They share no connection, so that calls for the one that is gone do not make the other lose its connections.
type node struct {
	calls *conn   // nil: there is none
	feeds []*conn // none of them is retired
	used  uint64
}

// conn is one gRPC connection, which reconnects by itself.
type conn struct {
	*grpc.ClientConn
	rpc peerv1.PeerServiceClient
	to  health.Callee
	// slots bounds the calls that are not urgent.
	slots chan struct{}

	// Guarded by Client.mu.
	open     int    // calls and feeds
	answered uint64 // calls that were answered
	retired  bool   // no call begins on it; it is closed with its last one
}

// New makes a client, which has no connection yet. Calls fail until Introduce is called.
func New(c Config) *Client {
	c.fill()
	x := &Client{cfg: c, nodes: make(map[health.Callee]*node), conns: make(map[*conn]struct{})}
	x.ctx, x.cancel = context.WithCancelCause(context.Background())
	return x
}

// Introduce sets what every later call carries: the cluster's UUID and this node's identity.
func (c *Client) Introduce(cluster, identity string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cluster, c.identity = cluster, identity
}

// Close ends all calls and feeds with a *BrokenError. It is idempotent.
func (c *Client) Close() error {
	c.mu.Lock()
	c.closed = true
	conns := c.conns
	c.conns, c.nodes = nil, nil
	c.mu.Unlock()
	c.cancel(errClosed)
	var errs []error
	for x := range conns {
		errs = append(errs, x.Close())
	}
	return errors.Join(errs...)
}

var errNoIdentity = errors.New("this node's identity is not set")

// outgoing adds the caller's cluster, identity and zone to ctx.
func (c *Client) outgoing(ctx context.Context) (context.Context, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.identity == "" {
		return nil, errNoIdentity
	}
	return metadata.AppendToOutgoingContext(ctx, rpc.MetadataCluster, c.cluster, rpc.MetadataNode, c.identity, rpc.MetadataZone, c.cfg.Zone), nil
}

// acquire returns a connection to a node, for a call or for a feed; release must follow. before is how many
// calls it had answered.
func (c *Client) acquire(to health.Callee, feed bool) (x *conn, before uint64, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, 0, errClosed
	}
	n := c.nodeLocked(to)
	if feed {
		for _, y := range n.feeds {
			if y.open < feedsMax {
				x = y
				break
			}
		}
	} else {
		x = n.calls
	}
	if x == nil {
		if x, err = c.connectLocked(to); err != nil {
			return nil, 0, err
		}
		if feed {
			n.feeds = append(n.feeds, x)
		} else {
			n.calls = x
		}
	}
	x.open++
	return x, x.answered, nil
}

func (c *Client) nodeLocked(to health.Callee) *node {
	n := c.nodes[to]
	if n == nil {
		c.forgetLocked()
		n = &node{}
		c.nodes[to] = n
	}
	c.clock++
	n.used = c.clock
	return n
}

// forgetLocked makes space for one more node.
func (c *Client) forgetLocked() {
	if len(c.nodes) < nodesMax {
		return
	}
	var oldest health.Callee
	for to, n := range c.nodes {
		if oldest.Addr == "" || n.used < c.nodes[oldest].used {
			oldest = to
		}
	}
	n := c.nodes[oldest]
	delete(c.nodes, oldest)
	for _, x := range append(n.feeds, n.calls) {
		if x != nil {
			c.retireLocked(x)
		}
	}
}

func (c *Client) connectLocked(to health.Callee) (*conn, error) {
	x := &conn{to: to, slots: make(chan struct{}, callsMax)}
	cc, err := c.cfg.connect(to.Addr, rpc.CalleeGuard{Callee: func() string { return to.Identity }, Drop: func() { c.drop(x) }})
	if err != nil {
		return nil, err
	}
	x.ClientConn = cc
	x.rpc = peerv1.NewPeerServiceClient(cc)
	c.conns[x] = struct{}{}
	return x, nil
}

// release gives a connection back. With answered, the other node is alive.
func (c *Client) release(x *conn, answered bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	x.open--
	if answered {
		x.answered++
	}
	if x.retired {
		c.retireLocked(x)
	}
}

// retireLocked closes a connection once nothing is on it.
func (c *Client) retireLocked(x *conn) {
	x.retired = true
	if _, ok := c.conns[x]; ok && x.open == 0 {
		delete(c.conns, x)
		_ = x.Close() // it has no calls
	}
}

// drop retires a connection that leads to the wrong node. That node logs the calls that it refuses.
func (c *Client) drop(x *conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n := c.nodes[x.to]; n != nil {
		n.feeds = slices.DeleteFunc(n.feeds, func(y *conn) bool { return y == x })
		if n.calls == x {
			n.calls = nil
		}
	}
	c.retireLocked(x)
}

// silent retires the connection of a call that timed out, unless another call on it was answered in the meantime. If
// the network drops all packets, gRPC takes long to notice. Feeds are not judged this way, because an idle feed is
// silent anyway.
func (c *Client) silent(x *conn, before uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.nodes[x.to]
	if n == nil || n.calls != x || x.answered != before {
		return
	}
	n.calls = nil
	c.retireLocked(x)
	c.cfg.Logger.Info("closed a connection to a node: a call timed out", "addr", x.to.Addr)
}
