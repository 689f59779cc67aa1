package server

import (
	"container/list"
	"sync"
	"time"

	"github.com/wpd-io/wpd/rpc/internal/frames"
)

const (
	// backlogOwn is what a call may have in the backlog whatever others have there, in
	// bytes: more than most requests, but for pieces of large batches.
	backlogOwn = 4 << 10
	// frameCost is what a frame takes besides its data, about.
	frameCost = 256
)

// backlog is what clients have sent and nobody has used yet. gRPC keeps it for as long as
// its client likes, and bounds it for each call alone: a thousand calls could fill a
// gigabyte. Safe for concurrent use.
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
	calls list.List // of *call: those with more than that, the longest silent first
}

// callBacklog is what a call has in the backlog; guarded by backlog.mu.
type callBacklog struct {
	bytes  int           // of data
	cost   int           // of memory: each frame has a buffer of its own
	queued bool          // which account it is in
	at     *list.Element // there; nil: it has no more than backlogOwn
	taken  chan struct{} // closed when the server has taken some of it; nil: nobody waits for that
	until  time.Time     // when who does goes on anyway
	over   bool          // the call has ended
}

// newBacklog makes one for a server that takes up to receive bytes of batches which are
// half there.
func newBacklog(receive int64) *backlog {
	return &backlog{incomplete: bufferAccount{limit: receive / 8 * 3}, queued: bufferAccount{limit: receive}}
}

// add says that a frame with n bytes comes for a call. It returns for what its connection
// has to wait then, so that who sends much waits before anybody has to go; and the calls
// that have to go.
func (b *backlog) add(c *call, n int) (w hold, late []*call) {
	b.mu.Lock()
	defer b.mu.Unlock()
	buffer := n
	if n > frames.Bytes/4 {
		buffer = frames.Bytes // see frames.Pool
	}
	b.setLocked(c, c.buffered.bytes+n, c.buffered.cost+frameCost+buffer)
	p := b.accountLocked(c)
	if c.buffered.at != nil {
		p.calls.MoveToBack(c.buffered.at)
		w = c.buffered.hold(b.fullLocked())
	}
	return w, b.excessLocked(p)
}

// fullLocked is 0 until there is a quarter of what may be, and grows to 1 from there.
func (b *backlog) fullLocked() float64 {
	free := (b.incomplete.limit + b.queued.limit) / 4
	return max(0, float64(b.incomplete.cost+b.queued.cost-free)/float64(3*free))
}

// move says that a call has used n bytes, and waits for the server from now on, or the
// server for it. It returns the calls that have to end.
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

// excessLocked ends calls until the others have no more than they may.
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
