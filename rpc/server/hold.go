package server

import (
	"time"

	"github.com/wpd-io/wpd/rpc"
)

// How long a connection waits, at most, when there is much in the backlog: for the server
// to take what a call has, whatever else comes for that call meanwhile; and after each frame
// of a call that has no message yet, since the next frame must come for it to be one.
const (
	takenWait = time.Second
	frameWait = 2 * time.Millisecond
)

// pieceBytes is a piece of a batch, or more: a call for which so much has come has a
// message that the server can take.
const pieceBytes = rpc.AppendFrameBytes + 4<<10

// hold is what a connection waits for before it is read on. The zero value is nothing.
type hold struct {
	most  time.Duration
	taken <-chan struct{} // closed when it is over; nil: after most
}

func (p *callBacklog) hold(full float64) hold {
	switch {
	case full == 0:
		return hold{}
	case !p.queued && p.bytes <= pieceBytes:
		return hold{most: time.Duration(full * float64(frameWait))}
	case p.taken == nil:
		p.taken, p.until = make(chan struct{}), time.Now().Add(takenWait)
	}
	return hold{time.Until(p.until), p.taken}
}

// take ends the wait for that.
func (p *callBacklog) take() {
	if p.taken != nil {
		close(p.taken)
		p.taken = nil
	}
}
