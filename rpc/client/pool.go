package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// nodesMax bounds the nodes that a client knows, so that addresses sent by nodes cannot fill its memory.
	nodesMax = 1024
	// foreignFor is how long a node of another cluster is avoided.
	foreignFor = 30 * time.Second
)

// pool is a client's connections to the nodes of one cluster. Most calls go to one of them, the home node, as long as
// it answers. It is safe for concurrent use.
type pool struct {
	cfg     Config
	follows bool // it also uses nodes that other nodes name
	wg      sync.WaitGroup
	ctx     context.Context
	cancel  context.CancelFunc
	home    atomic.Pointer[node] // nil: none is known to answer
	routes  *routes

	tokenFile *certs.TokenFile // nil: there is none

	mu      sync.Mutex // guards what follows
	cluster string     // UUID; "" before the first node has answered
	nodes   map[string]*node
	told    []string      // addresses of further nodes, from the last Hello response
	back    chan struct{} // see awaitsReturn; nil: no stream is waiting
	left    chan struct{} // see leaveSick; nil: it may look again
	search  *homeSearch
	closed  bool

	refusedSince time.Time // see waitsForOthers
}

// hiddenPool is a *pool. If Admin named that type, the compiler would compile the generic code of gRPC's connections
// again in every package that can reach an Admin.
type hiddenPool interface{ close() error }

func poolOf(p hiddenPool) *pool { return p.(*pool) }

func newPool(c Config) (*pool, error) {
	if err := c.validate(); err != nil {
		return nil, err
	}
	p := &pool{cfg: c, cluster: c.Cluster, nodes: make(map[string]*node)}
	if c.TokenFile != "" {
		var err error
		if p.tokenFile, err = certs.LoadToken(c.TokenFile, c.Logger); err != nil {
			return nil, fmt.Errorf("%w: %w", api.ErrInvalid, err)
		}
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.routes = newRoutes(p)
	for _, addr := range c.Addrs {
		p.nodeAt(addr)
	}
	return p, nil
}

// nodeAt returns the node at an address. It returns nil if the address is invalid, or there are too many nodes.
func (p *pool) nodeAt(addr string) *node {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := p.nodes[addr]
	if n == nil && isAddr(addr) && len(p.nodes) < nodesMax {
		n = newNode(p, addr)
		p.nodes[addr] = n
	}
	return n
}

// candidates are the nodes that may be home, in the order in which they are
// tried.
func (p *pool) candidates() []*node {
	addrs := p.cfg.Addrs
	p.mu.Lock()
	addrs = slices.Concat(addrs, p.told)
	p.mu.Unlock()
	var all []*node
	for _, addr := range addrs {
		if n := p.nodeAt(addr); n != nil && !slices.Contains(all, n) {
			all = append(all, n)
		}
	}
	return all
}

// fallback returns the node for a batch whose writer is unknown: the home node or, if there is none, the candidate
// whose down time ends first.
func (p *pool) fallback() *node {
	if n := p.home.Load(); n != nil {
		return n
	}
	return slices.MinFunc(p.candidates(), func(a, b *node) int { return a.downUntil().Compare(b.downUntil()) })
}

// noteHello records a node's Hello response. Errors: *api.WrongClusterError.
func (p *pool) noteHello(n *node, hello *logv1.HelloResponse) error {
	p.mu.Lock()
	if p.cluster == "" {
		p.cluster = hello.GetClusterId()
	}
	if p.cluster != hello.GetClusterId() {
		p.mu.Unlock()
		return &api.WrongClusterError{Have: hello.GetClusterId()}
	}
	if p.follows {
		others := hello.GetOtherAddrs()
		p.told = append([]string{n.addr}, others[:min(len(others), nodesMax)]...)
	}
	p.mu.Unlock()
	p.noteZones(n, hello)
	n.greeted(hello.GetAddr())
	n.knowsTTL.Store(hello.GetKnowsTtl())
	n.sick.Store(hello.GetSick())
	if !hello.GetSick() { // only a search knows whether there is a better node
		p.home.CompareAndSwap(nil, n)
	}
	return nil
}

// lost records that a node is unreachable or about to stop. Its calls go to other nodes for a while.
func (p *pool) lost(n *node) {
	n.failed()
	p.routes.drop(n)
	if p.home.CompareAndSwap(n, nil) {
		_, _ = p.searchHome() // if this fails, the next call searches
	}
}

// foreign handles an error that says that n belongs to another cluster. If other candidates remain, it converts the
// error to ErrUnavailable, so that they are tried. Other errors are returned unchanged.
func (p *pool) foreign(n *node, err error) error {
	if !isWrongCluster(err) {
		return err
	}
	p.lost(n)
	n.markForeign()
	for _, other := range p.candidates() {
		if other != n && !other.foreign() {
			return fmt.Errorf("%w: %s: %v", api.ErrUnavailable, n.addr, err)
		}
	}
	return err
}

// unreachable returns an error that says for each address why it does not answer. err is the call's own error.
func (p *pool) unreachable(ctx context.Context, err error) error {
	var all []string
	silent := false
	for _, n := range p.candidates() {
		why := n.why(ctx, err)
		if n.gaveNoAnswer(ctx) {
			why = errNoAnswer
			silent = true
		}
		all = append(all, fmt.Sprintf("%s: %v", n.addr, why))
	}
	failure := fmt.Errorf("%w: %s", api.ErrUnavailable, strings.Join(all, "; "))
	if silent {
		failure = fmt.Errorf("%w (%w)", failure, errs.ErrSilentNode)
	}
	if ctx.Err() != nil {
		return fmt.Errorf("%w: %w", failure, ctx.Err())
	}
	return failure
}

// outgoing returns the context of a call: ctx with its metadata.
func (p *pool) outgoing(ctx context.Context, request, token string) context.Context {
	p.mu.Lock()
	cluster := p.cluster
	p.mu.Unlock()
	pairs := []string{rpc.MetadataRequest, request}
	if cluster != "" { // it is not known before Hello
		pairs = append(pairs, rpc.MetadataCluster, cluster)
	}
	if p.cfg.Forwarded {
		pairs = append(pairs, rpc.MetadataForwarded, "1")
	}
	if p.cfg.Zone != "" {
		pairs = append(pairs, rpc.MetadataZone, p.cfg.Zone)
	}
	if token != "" {
		pairs = append(pairs, "authorization", "Bearer "+token)
	}
	return metadata.AppendToOutgoingContext(ctx, pairs...)
}

// newRequest returns the id of a call or stream.
func newRequest() string { return fmt.Sprintf("%016x", rand.Uint64()) }

func (p *pool) isClosed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.closed
}

// start runs f, unless the pool is closed; close waits for it.
func (p *pool) start(f func()) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return api.ErrClosed
	}
	p.wg.Go(f)
	return nil
}

// close ends all calls and streams, and waits for what was started.
func (p *pool) close() error {
	p.mu.Lock()
	var conns []*conn
	for _, n := range p.nodes {
		conns = append(conns, n.conns...)
		n.conns = nil
	}
	p.closed = true
	p.mu.Unlock()
	p.cancel()
	var errs []error
	for _, c := range conns {
		errs = append(errs, c.Close())
	}
	p.wg.Wait()
	return errors.Join(errs...)
}

// dial makes a connection to a node.
func (p *pool) dial(ctx context.Context, addr string) (net.Conn, error) {
	if p.cfg.Forwarded {
		return rpc.DialPeer(ctx, p.cfg.dialSecured, addr)
	}
	return p.cfg.dialSecured(ctx, addr)
}
