package kafka

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"time"
)

// A client may pause within a request or a response as long as it may be idle. Java's consumer, for
// example, reads only while its application polls. The shorter limits apply before the login, and
// while other clients wait for memory.
const (
	stallTimeout    = 5 * time.Second // for the next bytes of a request or a response
	transferTimeout = time.Minute     // for all of them
	pauseCheckEvery = 250 * time.Millisecond
)

// checkPause returns an error if a transfer that has passed the shorter limits must end. short says
// whether the memory that it holds is needed.
func (c *conn) checkPause(since time.Time, short bool) error {
	paused := time.Since(since).Round(time.Millisecond)
	switch {
	case short:
		return fmt.Errorf("the client is too slow, and other clients wait for the memory that it holds: %w", os.ErrDeadlineExceeded)
	case paused >= idleTimeout, !c.known.Load(), c.waiting.Err() != nil:
		return fmt.Errorf("the client has paused for %v: %w", paused, os.ErrDeadlineExceeded)
	}
	return nil
}

// receive calls read, which reads a part of a request from the socket, until it does not time out.
// deadline is that of transferTimeout.
func (c *conn) receive(deadline time.Time, read func() error) (err error) {
	began := time.Now()
	for wait := min(deadline.Sub(began), stallTimeout); err == nil; wait = pauseCheckEvery {
		if err := c.socket.SetReadDeadline(time.Now().Add(wait)); err != nil {
			return err
		}
		if err = read(); err == nil {
			return nil
		} else if errors.Is(err, os.ErrDeadlineExceeded) {
			err = c.checkPause(began, c.server.memory.shortForRequests())
		}
	}
	return fmt.Errorf("read a request: %w", err)
}

// fill reads len(b) bytes of a request.
func (c *conn) fill(b []byte, deadline time.Time) (err error) {
	read := func() error {
		n, err := c.in.Read(b)
		b = b[n:]
		return err
	}
	for len(b) > 0 && err == nil {
		if c.in.Buffered() > 0 {
			err = read()
		} else {
			err = c.receive(deadline, read)
		}
	}
	return err
}

// write sends a frame, whose first four bytes are left for its size. budgeted says whether it has
// bytes of the pool for responses.
func (c *conn) write(b []byte, budgeted bool) error {
	binary.BigEndian.PutUint32(b, uint32(len(b)-4))
	c.server.metrics.sent.Add(float64(len(b)))
	deadline := time.Now().Add(transferTimeout)
	for len(b) > 0 {
		// With TLS, a write that timed out cannot be continued. So a timer watches each part.
		began := time.Now()
		written := make(chan struct{})
		timer := time.AfterFunc(min(deadline.Sub(began), stallTimeout), func() { c.watchWrite(began, budgeted, written) })
		n, err := c.socket.Write(b[:min(len(b), 256<<10)])
		timer.Stop()
		close(written)
		if err != nil {
			return fmt.Errorf("send a response: %w", err)
		}
		b = b[n:]
	}
	return nil
}

// watchWrite ends the connection if it may not pause until written is closed.
func (c *conn) watchWrite(began time.Time, budgeted bool, written <-chan struct{}) {
	for {
		// The requests that are queued behind the response hold memory too.
		short := budgeted && c.server.memory.shortForResponses() || c.unsent.Load() > 1 && c.server.memory.shortForRequests()
		if err := c.checkPause(began, short); err != nil {
			c.end(fmt.Errorf("send a response: %w", err))
			return
		}
		select {
		case <-written:
			return
		case <-time.After(pauseCheckEvery):
		}
	}
}
