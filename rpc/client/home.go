package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/wal/api"
)

const (
	// staggerAfter is how long a node may take to answer before the next one is tried in parallel.
	staggerAfter = 250 * time.Millisecond
	// helloTimeout bounds the wait for a node's Hello response. It is longer than connectTimeout, whose error is more
	// informative.
	helloTimeout = connectTimeout + 500*time.Millisecond
	// healthyWait is how long a search waits for another node once a sick one has answered.
	healthyWait = time.Second
)

// homeSearch is one search for a home node, shared by all calls that need one.
type homeSearch struct {
	done chan struct{} // closed once the rest is set

	node    *node // nil: no node answered successfully
	sick    *node // the first that answered and is sick
	err     error
	reached bool // a node answered, but with an error
	down    bool // a node is unavailable, so it may answer later
}

// reach returns a node that answers: the home node, or else the first candidate to answer. Candidates are tried in
// order, with staggered starts. reached means that the error came from a node.
func (p *pool) reach(ctx context.Context) (_ *node, reached bool, err error) {
	if n := p.home.Load(); n != nil && n.ready() {
		return n, false, nil
	}
	e, err := p.searchHome()
	if err != nil {
		return nil, false, err
	}
	select {
	case <-e.done:
	case <-ctx.Done():
		return nil, false, p.unreachable(ctx, ctx.Err())
	}
	switch {
	case e.node != nil:
		return e.node, false, nil
	case p.isClosed():
		return nil, false, api.ErrClosed
	case !e.reached && errors.Is(e.err, api.ErrUnavailable):
		return nil, false, p.unreachable(ctx, e.err)
	}
	return nil, e.reached, e.err
}

// searchHome starts a search for a home node, or returns the one in progress.
func (p *pool) searchHome() (*homeSearch, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.closed:
		return nil, api.ErrClosed
	case p.search != nil:
		return p.search, nil
	}
	e := &homeSearch{done: make(chan struct{})}
	p.search = e
	p.wg.Go(func() {
		e.run(p)
		p.mu.Lock()
		p.search = nil
		p.mu.Unlock()
		close(e.done)
	})
	return e, nil
}

// helloResult is the outcome of a Hello call to one node.
type helloResult struct {
	node    *node
	reached bool
	err     error
}

// run tries the candidates. It ends when one answers successfully, or all have failed once. While a silent one keeps it
// waiting, it tries those again that it could not reach: one of them may be the silent node's successor.
// It takes a sick node only if no other answers soon.
func (e *homeSearch) run(p *pool) {
	ctx, cancel := context.WithTimeout(p.ctx, helloTimeout)
	all := p.candidates()
	slices.SortStableFunc(all, func(a, b *node) int { return cmp.Compare(rank(a), rank(b)) })
	results := make(chan helloResult, len(all))
	asked, open := 0, 0
	failed := make(map[*node]bool)
	var again []*node // they could not be reached, and are not being asked
	ask := func(n *node) {
		open++
		p.wg.Go(func() {
			reached, err := n.timedHello(ctx)
			results <- helloResult{n, reached, err}
		})
	}
	stagger := time.NewTimer(0)
	defer stagger.Stop()
	var settle <-chan time.Time // nil until a sick node has answered
	for e.node == nil && len(failed) < len(all) {
		select {
		case <-settle:
			e.take(e.sick)
		case <-stagger.C:
			if asked < len(all) {
				ask(all[asked])
				asked++
			} else {
				for _, n := range again {
					ask(n)
				}
				again = nil
			}
			stagger.Reset(staggerAfter)
		case v := <-results:
			open--
			e.count(v)
			if e.sick != nil && settle == nil {
				settle = time.After(healthyWait)
			}
			failed[v.node] = true
			if !v.reached && errors.Is(v.err, api.ErrUnavailable) {
				again = append(again, v.node)
			}
			if asked < len(all) {
				stagger.Reset(0) // try the next one at once
			}
		}
	}
	cancel()
	if e.node == nil && e.sick != nil {
		e.take(e.sick)
	}
	if p.waitsForOthers(e) {
		e.err, e.reached = fmt.Errorf("%w: %v", api.ErrUnavailable, e.err), false
	}
	if e.node != nil {
		p.home.Store(e.node)
		p.wg.Go(func() {
			for range open {
				<-results
			}
			for _, n := range all[:asked] {
				if n != e.node {
					n.closeUnconnected()
				}
			}
		})
	}
}

// rank orders the candidates: first those in the client's zone, and last those that were recently unreachable.
func rank(n *node) int {
	switch {
	case n.isDown():
		return 1
	case n.isNear():
		return -1
	}
	return 0
}

// count records a result. Of several errors it keeps the most informative: a permanent one over a temporary one, and a
// node's own error over a failure to reach a node.
func (e *homeSearch) count(v helloResult) {
	passes := func(err error) bool { return errors.Is(err, api.ErrUnavailable) }
	e.down = e.down || passes(v.err)
	switch {
	case v.err == nil && v.node.sick.Load():
		e.sick = cmp.Or(e.sick, v.node)
	case v.err == nil:
		e.take(v.node)
	case e.err == nil, passes(e.err) && !passes(v.err), passes(e.err) && !e.reached && v.reached:
		e.err, e.reached = v.err, v.reached
	}
}

// take ends the search with a node that has answered.
func (e *homeSearch) take(n *node) {
	e.node = n
	e.err = nil
}
