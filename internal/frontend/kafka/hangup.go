package kafka

import (
	"errors"
	"time"

	"github.com/wpd-io/wpd/internal/security/certs"
)

// hangUpCheckEvery is how often a connection whose reader waits looks whether its client has gone.
const hangUpCheckEvery = time.Second

var errHungUp = errors.New("the client has closed the connection while its request waited")

// newHangUpTimer returns a stopped timer that ends the connection once its client has closed it. The reader runs it
// while it has a request, because it may then wait for long without reaching the end of the socket's bytes.
func (c *conn) newHangUpTimer() (timer *time.Timer) {
	timer = time.AfterFunc(time.Hour, func() {
		switch {
		case c.ctx.Err() != nil, c.withoutAcks.Load():
		case c.clientHasGone():
			c.end(errHungUp)
		default:
			timer.Reset(hangUpCheckEvery)
		}
	})
	timer.Stop()
	return timer
}

// clientHasGone reports whether the client has closed its end. A socket that is not the kernel's may tell that itself.
func (c *conn) clientHasGone() bool {
	socket := certs.SocketOf(c.socket)
	if simulated, ok := socket.(interface{ HungUp() bool }); ok {
		return simulated.HungUp()
	}
	return hasHungUp(socket)
}
