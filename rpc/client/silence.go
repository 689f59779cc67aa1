package client

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/wpd-io/wpd/fragment"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

const (
	// quietAfter is how long a node may send nothing while batches or calls wait for it. Then it is probed.
	quietAfter = 200 * time.Millisecond
	// readQuietAfter replaces quietAfter while only reads are open. A read of an idle log is quiet for ever.
	readQuietAfter = 2 * time.Second
	// probeWait is how long a probe may go unanswered before the client asks other nodes. The cluster needs longer
	// to take a silent node's logs, so the client is already asking by then.
	probeWait = 200 * time.Millisecond
	// askPauseMin and askPauseMax bound the pause between two rounds of questions. It grows with the silence.
	askPauseMin = 100 * time.Millisecond
	askPauseMax = 500 * time.Millisecond
	// askedPerRound is how many nodes are asked in one round.
	askedPerRound = 3
	// patienceMin is how long a probe may go unanswered before calls and reads move to a node that answers. It doubles
	// each time, up to patienceMax, until a probe is answered in time: on a slow link, a probe waits behind the data,
	// and a transfer that is restarted again and again would never end.
	patienceMin = 800 * time.Millisecond
	patienceMax = 15 * time.Second
)

// errSilent is why a call or a read was ended.
var errSilent = errors.New("the node does not answer, and another one does")

// silenceWatch notices that a node has fallen silent while the client waits for it, long before the keepalive does. A
// node that is only slow, or waits for its flush interval, answers probes, and no other node is asked. The watch has a
// goroutine only while something waits. It is safe for concurrent use.
type silenceWatch struct {
	node  *node
	heard atomic.Uint64 // counts the node's messages
	wake  chan struct{} // a batch or a call has joined the reads

	patience time.Duration // owned by the goroutine

	mu      sync.Mutex // guards what follows
	waiters map[*waiter]struct{}
	urgent  int // batches, and waiters other than reads
	running bool
}

// waiter is a call or a read at a node.
type waiter struct {
	read bool
	// log, unless it is anyNode, keeps the call at the node for as long as that writes the log. A second attempt would
	// be forwarded there, and the first might take effect after it.
	log    fragment.LogID
	cancel context.CancelCauseFunc // nil: the call cannot be repeated, so it waits for its answer
}

func newSilenceWatch(n *node) *silenceWatch {
	return &silenceWatch{node: n, wake: make(chan struct{}, 1), patience: patienceMin, waiters: make(map[*waiter]struct{})}
}

// watched returns f as a call that the watch knows of.
func (w *silenceWatch) watched(log fragment.LogID, k kind, f request) request {
	if !w.node.pool.follows {
		return f
	}
	return func(ctx context.Context, c *conn, opts ...grpc.CallOption) error {
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		x := &waiter{log: log, read: k == polling}
		if k.leavesSilentNode() {
			x.cancel = cancel
		}
		w.add(x)
		defer w.remove(x)
		err := f(ctx, c, opts...)
		if ctx.Err() == nil {
			w.heard.Add(1)
		}
		if status.Code(err) == codes.Canceled && errors.Is(context.Cause(ctx), errSilent) {
			return status.Error(codes.Unavailable, errSilent.Error())
		}
		return err
	}
}

// watchRead returns the context for a read's gRPC stream. The read must call done when the stream has ended.
func (w *silenceWatch) watchRead(ctx context.Context) (_ context.Context, done func()) {
	if !w.node.pool.follows {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	x := &waiter{read: true, cancel: cancel}
	w.add(x)
	return ctx, func() {
		w.remove(x)
		cancel(nil)
	}
}

// expect counts a batch, or a read that is being opened, until settle is called.
func (w *silenceWatch) expect() {
	if !w.node.pool.follows {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.urgent++
	w.startLocked()
}

func (w *silenceWatch) settle() {
	if !w.node.pool.follows {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.urgent--
}

func (w *silenceWatch) add(x *waiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.waiters[x] = struct{}{}
	if !x.read {
		w.urgent++
	}
	w.startLocked()
}

func (w *silenceWatch) remove(x *waiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.waiters, x)
	if !x.read {
		w.urgent--
	}
}

func (w *silenceWatch) startLocked() {
	if !w.running {
		w.running = w.node.pool.start(w.run) == nil
	}
	if w.urgent == 1 {
		select {
		case w.wake <- struct{}{}:
		default:
		}
	}
}

// allowedQuiet returns how long the node may be quiet, or 0 if nothing waits for it.
func (w *silenceWatch) allowedQuiet() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.urgent > 0:
		return quietAfter
	case len(w.waiters) > 0:
		return readQuietAfter
	}
	return 0
}

// stopIfIdle reports whether the goroutine must end, because nothing waits.
func (w *silenceWatch) stopIfIdle() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running = w.urgent > 0 || len(w.waiters) > 0
	return !w.running
}

// run probes the node whenever it has been quiet for too long.
func (w *silenceWatch) run() {
	p := w.node.pool
	timer := time.NewTimer(quietAfter)
	defer timer.Stop()
	for !w.stopIfIdle() {
		heard := w.heard.Load()
		allowed := max(w.allowedQuiet(), quietAfter)
		var wake <-chan struct{}
		if allowed > quietAfter {
			wake = w.wake
		}
		timer.Reset(allowed)
		select {
		case <-timer.C:
		case <-wake:
			continue
		case <-p.ctx.Done():
			return
		}
		quiet := w.heard.Load() == heard && w.allowedQuiet() == allowed
		if quiet && len(p.candidates()) > 1 {
			w.probe()
		}
	}
}

// probe returns once the node is heard of, or nothing waits for it any more. Meanwhile it asks other nodes, and ends
// what can go on at one of them.
func (w *silenceWatch) probe() {
	n, p := w.node, w.node.pool
	ctx, cancel := context.WithCancel(p.ctx)
	defer cancel()
	began, heard := time.Now(), w.heard.Load()
	pinged := make(chan struct{})
	p.wg.Go(func() {
		defer close(pinged)
		n.ping(ctx)
	})
	answers := make(chan writerAnswer)
	round := time.NewTimer(probeWait)
	defer round.Stop()
	patience := w.patience
	for w.heard.Load() == heard && w.allowedQuiet() > 0 {
		select {
		case <-pinged: // also when ctx ends
			if time.Since(began) < probeWait {
				w.patience = patienceMin
			}
			return
		case <-round.C:
			w.askOthers(ctx, answers)
			round.Reset(min(max(time.Since(began)/8, askPauseMin), askPauseMax))
		case a := <-answers:
			overdue := time.Since(began) >= patience
			if w.heard.Load() == heard && w.leave(a, overdue) && overdue {
				w.patience = min(2*patience, patienceMax)
			}
		}
	}
}

// ping returns when the node has answered, even with an error, or the connection has failed.
func (n *node) ping(ctx context.Context) {
	c, err := n.acquire()
	if err != nil {
		return // what waits for the node gets this error too
	}
	defer c.release()
	_, _ = c.log.Hello(n.pool.outgoing(ctx, newRequest(), n.pool.token()), &logv1.HelloRequest{}) // any outcome ends the silence
}

// askOthers asks a few other nodes who writes a log that waits for the silent node. If there is no such log, it only
// finds out whether they answer. It does not wait, because they may be silent too.
func (w *silenceWatch) askOthers(ctx context.Context, answers chan<- writerAnswer) {
	p := w.node.pool
	log := w.awaitedLog()
	others := slices.DeleteFunc(p.candidates(), func(x *node) bool { return x == w.node || x.foreign() })
	rand.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	for _, x := range others[:min(len(others), askedPerRound)] {
		p.wg.Go(func() {
			a := x.answerAbout(ctx, log)
			if a.err != nil {
				x.closeUnconnected()
				return
			}
			select {
			case answers <- a:
			case <-ctx.Done():
			}
		})
	}
}

// answerAbout is writerOf for a node that may be down, such as a stateless node's successor: the greeting makes it
// usable again. For anyNode, it only greets.
func (n *node) answerAbout(ctx context.Context, log fragment.LogID) writerAnswer {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	a := writerAnswer{from: n, log: log}
	if log == anyNode {
		_, a.err = n.hello(ctx)
	} else if a.err = n.greet(ctx); a.err == nil {
		a.addr, a.err = n.writerOf(ctx, log)
	}
	return a
}

// awaitedLog returns a log whose batches or calls wait for the node, or anyNode.
func (w *silenceWatch) awaitedLog() fragment.LogID {
	if log := w.node.pool.routes.anyLogAt(w.node); log != anyNode {
		return log
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for x := range w.waiters {
		if x.log != anyNode {
			return x.log
		}
	}
	return anyNode
}

// leave ends what another node's answer allows to go on elsewhere, and reports whether the client has left the node.
// overdue means that the silence has outlasted the patience.
func (w *silenceWatch) leave(a writerAnswer, overdue bool) bool {
	n, p := w.node, w.node.pool
	// A node without peers advertises no address, and names no writer. If another such node of the same cluster
	// answers, that is its successor.
	replaced := a.addr == "" && overdue
	moved := a.log != anyNode && (replaced || !n.isAt(a.addr))
	if moved {
		p.routes.learnFrom(a)
		moved = p.routes.writer(a.log) != nil // otherwise the client cannot reach the writer, and n forwards to it
	}
	w.mu.Lock()
	waiters := slices.Collect(maps.Keys(w.waiters))
	w.mu.Unlock()
	callsOverdue := overdue && len(waiters) > 0
	if !moved && !callsOverdue {
		return false
	}
	p.home.CompareAndSwap(n, a.from)
	p.lost(n)
	if moved {
		n.endAppends(errStuck)
	}
	for _, x := range waiters {
		if x.cancel != nil && (moved || x.log == anyNode) {
			x.cancel(errSilent)
		}
	}
	return true
}
