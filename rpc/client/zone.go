package client

import (
	"context"
	"slices"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

const (
	zoneBytesMax = 64 // as for a node
	// returnEvery is how often a client whose home is in another zone looks for one in its own.
	returnEvery = 3 * time.Second
	// returnWait bounds the health check of one node, and all checks together during Dial.
	returnWait = time.Second
)

// noteZones learns from a node's answer which nodes are in the client's zone.
func (p *pool) noteZones(from *node, hello *logv1.HelloResponse) {
	if p.cfg.Zone == "" || !p.follows {
		return
	}
	for addr, zone := range hello.GetOtherZones() {
		if n := p.nodeAt(addr); n != nil {
			n.near.Store(zone == p.cfg.Zone)
		}
	}
	// The dialled address may be an alias of the one that other nodes report.
	for _, n := range []*node{from, p.nodeAt(hello.GetAddr())} {
		if n != nil {
			n.near.Store(hello.GetZone() == p.cfg.Zone)
		}
	}
}

// isNear reports whether the node is known to be in the client's zone.
func (n *node) isNear() bool { return n.near.Load() }

// keepInZone moves home into the client's zone: now if ctx allows, and after each outage.
func (p *pool) keepInZone(ctx context.Context) {
	if p.cfg.Zone == "" || !p.follows {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, returnWait)
	defer cancel()
	p.enterZone(ctx)
	p.wg.Go(func() {
		for retry.Sleep(p.ctx, returnEvery) == nil {
			if home := p.home.Load(); home != nil && !home.isNear() {
				ctx, cancel := context.WithTimeout(p.ctx, returnWait)
				_, _ = home.hello(ctx) // learn of new nodes; on failure the known ones are tried
				cancel()
			}
			if p.enterZone(p.ctx) {
				p.recallStreams()
			}
		}
	})
}

// enterZone makes a ready node of the client's zone home, and reports whether home is there now.
func (p *pool) enterZone(ctx context.Context) bool {
	if home := p.home.Load(); home != nil && home.isNear() {
		return true
	}
	near := slices.DeleteFunc(p.candidates(), func(n *node) bool { return !n.isNear() })
	return p.moveHome(ctx, near)
}

// moveHome makes the first ready one of some nodes home, and reports whether there was one.
// A node that only answers will not do: it may be starting, or cut off from the others.
func (p *pool) moveHome(ctx context.Context, nodes []*node) bool {
	for _, n := range nodes {
		one, cancel := context.WithTimeout(ctx, returnWait)
		_, err := n.once(one, idempotent, askHealth)
		if err == nil {
			err = n.greet(one)
		}
		cancel()
		if err == nil {
			p.home.Store(n)
			return true
		}
		n.closeUnconnected()
	}
	return false
}

// awaitsReturn returns a channel for a stream at this node. It is closed once the stream can move to the client's zone.
// It is nil if the stream is already there, or the client has no zone.
func (n *node) awaitsReturn() <-chan struct{} {
	p := n.pool
	if p.cfg.Zone == "" || n.isNear() {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.back == nil {
		p.back = make(chan struct{})
	}
	return p.back
}

func (p *pool) recallStreams() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.back != nil {
		close(p.back)
		p.back = nil
	}
}
