package kafka

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/wal/api"
)

// smallBytes is what a request or a response may have outside of a pool. The limit of connections
// bounds those, so heartbeats get through while large requests wait.
const smallBytes = listenerbudget.FreeBytes

var errNoMemory = fmt.Errorf("%w: the memory for Kafka requests has been in use for %v", api.ErrUnavailable, transferTimeout)

// connMemory bounds the bytes that all connections hold for their requests and responses.
type connMemory struct {
	frames    *listenerbudget.Pool // requests and record batches as they arrived
	logins    *listenerbudget.Pool // requests that need no credentials, so that they cannot hold up producers
	decoded   *listenerbudget.Pool // the elements of requests
	responses *listenerbudget.Pool
}

func (m *connMemory) used() int {
	return m.frames.Used() + m.logins.Used() + m.decoded.Used() + m.responses.Used()
}

// shortForRequests reports whether a request has had to wait for memory within the last pauseCheckEvery.
func (m *connMemory) shortForRequests() bool {
	return m.frames.Contended(pauseCheckEvery) || m.decoded.Contended(pauseCheckEvery) || m.logins.Contended(pauseCheckEvery)
}

// shortForResponses reports the same of a response.
func (m *connMemory) shortForResponses() bool { return m.responses.Contended(pauseCheckEvery) }

// takeMemory waits for n more bytes. The wait is bounded, because two requests may wait for each other.
func takeMemory(ctx context.Context, hold *listenerbudget.Hold, n int) error {
	if hold.TryTake(n) { // most requests need no timer
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, transferTimeout, errNoMemory)
	defer cancel()
	return hold.Take(ctx, n)
}

// slots bounds how many do something at once.
type slots chan struct{}

func (s slots) enter(ctx context.Context) error {
	select {
	case s <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (s slots) leave() { <-s }
