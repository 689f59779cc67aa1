package kafka

import "sync"

// A connection's unanswered requests are bounded by their memory, not by their number. librdkafka sends a request
// for each partition, so it needs hundreds in flight at a distant bucket.

// exchangeBytes is about the memory that an unanswered request takes besides its elements and its batches.
const exchangeBytes = 1 << 10

// mayReadOn reports whether the connection may add to its unanswered requests. Beyond what needs no budget, it
// may hold as much as it leaves to the others. So one whose requests wait for the bucket cannot stop the rest.
func (c *conn) mayReadOn() bool {
	held := int(c.held.Load())
	decoded := c.server.memory.decoded
	nextIsUnbudgeted := held+2*exchangeBytes <= smallBytes
	reserved := decoded.Size() / 4 // for large requests that overlap with none
	return nextIsUnbudgeted || held < decoded.Size()-reserved-decoded.Used()
}

// awaitRoom returns when the connection may read on, or drains. It waits only for its own requests.
func (c *conn) awaitRoom() {
	for !c.mayReadOn() {
		select {
		case <-c.released:
		case <-c.waiting.Done():
			return
		}
	}
}

// signal wakes the receiver of a channel with room for one value, now or at its next wait.
func signal(to chan<- struct{}) {
	select {
	case to <- struct{}{}:
	default:
	}
}

// queue passes exchanges from a connection's reader to its writer, in order. mayReadOn bounds it.
type queue struct {
	changed chan struct{}

	mu          sync.Mutex
	first, last *exchange
	closed      bool
}

func newQueue() *queue { return &queue{changed: make(chan struct{}, 1)} }

func (q *queue) push(x *exchange) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.last == nil {
		q.first = x
	} else {
		q.last.next = x
	}
	q.last = x
	signal(q.changed)
}

func (q *queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	signal(q.changed)
}

// pop waits for the oldest exchange. It returns nil if the queue is empty, and it or interrupt is closed.
func (q *queue) pop(interrupt <-chan struct{}) (_ *exchange, open bool) {
	for {
		if x, open := q.tryPop(); x != nil || !open {
			return x, open
		}
		select {
		case <-q.changed:
		case <-interrupt:
			return nil, true
		}
	}
}

func (q *queue) tryPop() (_ *exchange, open bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	x := q.first
	if x == nil {
		return nil, !q.closed
	}
	q.first = x.next
	if q.first == nil {
		q.last = nil
	}
	x.next = nil // a batch that outlives its response must not keep later exchanges in memory
	return x, true
}
