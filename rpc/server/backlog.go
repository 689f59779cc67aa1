package server

import (
	"container/list"
	"sync"
	"time"

	"github.com/wpd-io/wpd/rpc"
)

const (
	// backlogOwn is how many bytes a call may always have in the backlog, whatever other calls have. It covers most
	// requests other than parts of large batches.
	backlogOwn = 4 << 10
	// frameCost is the approximate memory that a frame takes beyond its data.
	frameCost = 256
)

// backlog counts the bytes that clients have sent and no handler has consumed yet. gRPC keeps them for as long as the
// client likes, and limits them only per call, so a thousand calls could fill a gigabyte. It is safe for concurrent
// use.
type backlog struct {
	mu sync.Mutex
	// incomplete counts partly received messages, for which the server waits. Over the limit,
	// the calls that were silent longest are evicted first, so a client that keeps sending
	// finishes in time.
	incomplete bufferAccount
	// queued counts calls that wait for the server. Over the limit, the newest are evicted
	// first.
	queued bufferAccount
}

// bufferAccount counts received, unconsumed bytes against a limit.
type bufferAccount struct {
	limit int64     // bytes
	cost  int64     // bytes, beyond backlogOwn of each call
	calls list.List // of *call: those above backlogOwn, the longest silent first
}

// callBacklog is one call's share of the backlog. Guarded by backlog.mu.
type callBacklog struct {
	bytes  int           // of data
	cost   int           // of memory: each frame has a buffer of its own
	queued bool          // which account it is in
	at     *list.Element // its element in the account's calls; nil: it is within backlogOwn
	taken  chan struct{} // closed when the server consumes some of it; nil: no connection waits for that
	until  time.Time     // when a waiting connection continues anyway
	over   bool          // the call has ended
}

// newBacklog makes the backlog of a server that allows receive bytes of partly received batches.
func newBacklog(receive int64) *backlog {
	return &backlog{incomplete: bufferAccount{limit: receive / 8 * 3}, queued: bufferAccount{limit: receive}}
}

// add counts an arriving frame of n bytes for a call. It returns the condition that the connection must wait for, and
// the calls to cancel. A heavy sender is slowed down before any call is cancelled.
func (b *backlog) add(c *call, n int) (w readPause, late []*call) {
	b.mu.Lock()
	defer b.mu.Unlock()
	buffer := n
	if n > rpc.DataFrameBytes/4 {
		buffer = rpc.DataFrameBytes // see rpc.DataFramePool
	}
	b.setLocked(c, c.buffered.bytes+n, c.buffered.cost+frameCost+buffer)
	p := b.accountLocked(c)
	if c.buffered.at != nil {
		p.calls.MoveToBack(c.buffered.at)
		w = c.buffered.readPause(c.conn.pressure(b.fullLocked()))
	}
	return w, b.excessLocked(p)
}

// fullLocked returns 0 while the backlog is below a quarter of its limit, and rises to 1 at the limit.
func (b *backlog) fullLocked() float64 {
	free := (b.incomplete.limit + b.queued.limit) / 4
	return max(0, float64(b.incomplete.cost+b.queued.cost-free)/float64(3*free))
}

// move records that a call has consumed n bytes. With queued, the call now waits for the server; otherwise the server
// waits for the call. It returns the calls to cancel.
func (b *backlog) move(c *call, n int, queued bool) (late []*call) {
	b.mu.Lock()
	defer b.mu.Unlock()
	bytes, cost := c.buffered.bytes, c.buffered.cost
	b.setLocked(c, 0, 0)
	c.buffered.take()
	c.buffered.queued = queued
	if left := bytes - n; left > 0 {
		b.setLocked(c, left, cost*left/bytes)
	}
	return b.excessLocked(b.accountLocked(c))
}

// end forgets a call. Idempotent.
func (b *backlog) end(c *call) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.endLocked(c)
}

func (b *backlog) endLocked(c *call) {
	b.setLocked(c, 0, 0)
	c.buffered.take()
	c.buffered.over = true
}

// excessLocked removes calls until the account is within its limit, and returns them.
func (b *backlog) excessLocked(p *bufferAccount) (late []*call) {
	for p.cost > p.limit {
		x := p.calls.Front()
		if p == &b.queued {
			x = p.calls.Back()
		}
		c := x.Value.(*call)
		b.endLocked(c)
		late = append(late, c)
	}
	return late
}

func (b *backlog) accountLocked(c *call) *bufferAccount {
	if c.buffered.queued {
		return &b.queued
	}
	return &b.incomplete
}

func (b *backlog) setLocked(c *call, bytes, cost int) {
	x, p := &c.buffered, b.accountLocked(c)
	if x.over {
		return
	}
	more := max(0, cost-backlogOwn)
	p.cost += int64(more - max(0, x.cost-backlogOwn))
	x.bytes, x.cost = bytes, cost
	switch {
	case more > 0 && x.at == nil:
		x.at = p.calls.PushBack(c)
	case more == 0 && x.at != nil:
		p.calls.Remove(x.at)
		x.at = nil
	}
}
