package server

import (
	"time"

	"github.com/wpd-io/wpd/rpc"
)

// The longest pauses of a connection while the backlog is large. takenWait is the wait for the server to consume a
// call's message; further frames of that call do not extend it. frameWait follows each frame of a call whose message is
// incomplete. It is short, because only further frames can complete the message.
const (
	takenWait = time.Second
	frameWait = 2 * time.Millisecond
)

// pieceBytes is an upper bound of one Append message. A call that has buffered more has a complete message for the
// server to consume.
const pieceBytes = rpc.AppendFrameBytes + 4<<10

// readPause is what a connection waits for before its next read. The zero value is no pause.
type readPause struct {
	most  time.Duration
	taken <-chan struct{} // ends the pause early when closed; may be nil
}

func (p *callBacklog) readPause(full float64) readPause {
	switch {
	case full == 0:
		return readPause{}
	case !p.queued && p.bytes <= pieceBytes:
		return readPause{most: time.Duration(full * float64(frameWait))}
	case p.taken == nil:
		p.taken, p.until = make(chan struct{}), time.Now().Add(takenWait)
	}
	return readPause{time.Until(p.until), p.taken}
}

// take wakes a connection that waits for the server to consume this call's data.
func (p *callBacklog) take() {
	if p.taken != nil {
		close(p.taken)
		p.taken = nil
	}
}

// pressure returns how full the backlog counts for a connection, which may be nil. A client opens a few more Append
// streams so that its quiet logs pass its bulk writers, and a pause would stop them all. So such a connection is paused
// only when calls are about to be evicted.
func (c *conn) pressure(full float64) float64 {
	if c == nil {
		return full
	}
	if n := c.appendStreams.Load(); n < 2 || n > ownCalls {
		return full
	}
	return max(0, 2*full-1)
}
