package client

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/wpd-io/wpd/fragment"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

const (
	// watchEvery is the interval between checks for unanswered batches.
	watchEvery = 250 * time.Millisecond
	// askTimeout bounds the query for a log's writer.
	askTimeout = time.Second
	// stuckAfter is how long a log's batches may go unanswered before the client asks other nodes for the log's writer.
	// It is for a node that answers probes, but may be partitioned from the others. A store is seldom this slow. For a
	// node that does not answer them, see silenceWatch.
	stuckAfter = 2 * time.Second
	// askedMax bounds how many nodes are asked at a time.
	askedMax = 8
)

// errStuck is why a stream was aborted.
var errStuck = errors.New("the node does not answer, and another one writes the log now")

// watchLocked starts the watch goroutine, unless it is running.
func (r *routes) watchLocked() {
	if !r.watching && r.pool.follows {
		r.watching = r.pool.start(r.watch) == nil
	}
}

// watch looks for batches that get no answer, as long as there are batches.
func (r *routes) watch() {
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-r.pool.ctx.Done():
			return
		}
		stuck, over := r.stuck()
		if over {
			return
		}
		for n, log := range stuck {
			r.check(n, log)
		}
	}
}

// stuck returns the nodes that do not answer, with one log of each. over means that there is nothing left to watch.
func (r *routes) stuck() (stuck map[*node]fragment.LogID, over bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.flows) == 0 {
		r.watching = false
		return nil, true
	}
	stuck = make(map[*node]fragment.LogID)
	for log, f := range r.flows {
		if time.Since(f.moved) >= stuckAfter {
			stuck[f.at.node] = log
		}
	}
	return stuck, false
}

// check asks other nodes who writes a log whose batches n does not answer. If it is another node, n's streams are
// aborted. Their unanswered batches then get ErrUncertain, and their callers resend them to the new writer.
func (r *routes) check(n *node, log fragment.LogID) {
	r.ask(n, log)
	r.mu.Lock()
	f := r.flows[log]
	moved := f != nil && f.at.node == n && time.Since(f.moved) >= stuckAfter && r.targetLocked(log) != n
	r.mu.Unlock()
	if moved {
		r.pool.lost(n)
		n.endAppends(errStuck)
	}
}

// ask asks nodes other than n who writes a log. It asks them in parallel, because any of them may be silent too. It
// records the first answer that names a node other than n: a node that is partitioned along with n may still name n.
func (r *routes) ask(n *node, log fragment.LogID) {
	ctx, cancel := context.WithTimeout(r.pool.ctx, askTimeout)
	defer cancel()
	others := slices.DeleteFunc(r.pool.candidates(), func(x *node) bool { return x == n || x.isDown() })
	rand.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	others = others[:min(len(others), askedMax)]
	answers := make(chan writerAnswer, len(others))
	for _, x := range others {
		r.pool.wg.Go(func() {
			addr, err := x.writerOf(ctx, log)
			if err != nil {
				x.closeUnconnected()
			}
			answers <- writerAnswer{from: x, log: log, addr: addr, err: err}
		})
	}
	for range others {
		a := <-answers
		if a.err != nil || n.isAt(a.addr) {
			continue
		}
		r.learnFrom(a)
		return
	}
}

// writerAnswer is what a node says about a log's writer.
type writerAnswer struct {
	from *node
	log  fragment.LogID
	addr string // empty: the log has no writer
	err  error
}

// learnFrom records an answer. Any node that gets the batches of a log without a writer arranges for one.
func (r *routes) learnFrom(a writerAnswer) {
	r.learn(a.from, a.log, cmp.Or(a.addr, a.from.addr), true)
}

// anyLogAt returns a log that has unanswered batches at n, or anyNode.
func (r *routes) anyLogAt(n *node) fragment.LogID {
	r.mu.Lock()
	defer r.mu.Unlock()
	for log, f := range r.flows {
		if f.at.node == n {
			return log
		}
	}
	return anyNode
}

// writerOf asks the node where a log is written.
func (n *node) writerOf(ctx context.Context, log fragment.LogID) (addr string, err error) {
	_, err = n.once(ctx, idempotent, func(ctx context.Context, c *conn, opts ...grpc.CallOption) error {
		w, err := c.log.GetWriter(ctx, &logv1.GetWriterRequest{LogId: uint64(log)}, opts...)
		addr = w.GetAddr()
		return err
	})
	return addr, err
}
