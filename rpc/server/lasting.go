package server

import (
	"fmt"
	"time"

	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// At HTTP/2's limit on a connection's streams, a client's library waits in silence for a call to end. That suits short
// calls. But following reads and append streams last for ever, so the server refuses those before they reach the limit.
// Followers get Limits.Streams, and append streams half of the spare streams beyond it. A Pull that may wait counts as a
// follower, so that idle workers leave room for the answers of the others.

// lastingWait is how long a call at the limit waits for a place. A client may cancel calls and replace them at once:
// the new ones can then arrive before the old handlers have ended, or even before the cancellations.
const lastingWait = 500 * time.Millisecond

// spareStreams returns by how much HTTP/2's limit exceeds Limits.Streams.
func spareStreams(l Limits) int { return max(8, l.Streams/4) }

// countIfLasting counts a call whose first message shows that it lasts, or refuses it.
func (c *call) countIfLasting(message any) error {
	if c.conn == nil || c.lasting {
		return nil
	}
	limits := c.s.cfg.Limits
	most := limits.Streams
	follows := false
	switch m := message.(type) {
	case *rpc.AppendFrame, *logv1.AppendStreamRequest:
		most += spareStreams(limits) / 2
	case interface{ GetFollow() bool }:
		follows = m.GetFollow()
		if !follows {
			return nil
		}
	case *logv1.PullRequest:
		follows = m.GetWaitMicros() > 0
		if !follows {
			return nil
		}
	default:
		return nil
	}
	c.conn.mu.Lock()
	defer c.conn.mu.Unlock()
	c.awaitPlaceLocked(most)
	if c.conn.lasting >= most || c.released {
		what := fmt.Sprintf("the connection has %d following reads and append streams, and streams_max is %d; open another connection",
			c.conn.lasting, limits.Streams)
		return &api.BusyError{What: what, RetryAfter: time.Second}
	}
	if follows {
		if c.quota.calls.overdrawn(c.own.calls) {
			c.conn.addDelay(c.s.pendingLimit.Reserve().Delay()) // as throttle does for a call that tap refuses
			return c.quota.full
		}
		c.quota.followers.Add(1)
		c.follows = true
	}
	c.conn.lasting++
	c.lasting = true
	return nil
}

// awaitPlaceLocked waits briefly for the connection to have fewer than most lasting calls. It releases conn.mu meanwhile.
func (c *call) awaitPlaceLocked(most int) {
	if c.conn.lasting < most {
		return
	}
	timer := time.NewTimer(lastingWait)
	defer timer.Stop()
	for waits := true; waits && c.conn.lasting >= most; {
		if c.conn.lastingEnded == nil {
			c.conn.lastingEnded = make(chan struct{})
		}
		freed := c.conn.lastingEnded
		c.conn.mu.Unlock()
		select {
		case <-freed:
		case <-timer.C:
			waits = false
		case <-c.ended:
			waits = false
		}
		c.conn.mu.Lock()
	}
}

// uncountLasting undoes countIfLasting. The call's receiving goroutine may still be running.
func (c *call) uncountLasting() {
	c.conn.mu.Lock()
	defer c.conn.mu.Unlock()
	c.released = true
	if c.lasting {
		c.conn.lasting--
		if c.conn.lastingEnded != nil {
			close(c.conn.lastingEnded)
			c.conn.lastingEnded = nil
		}
	}
	if c.follows {
		c.quota.followers.Add(-1)
	}
}
