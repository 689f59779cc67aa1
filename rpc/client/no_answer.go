package client

import (
	"context"
	"errors"
	"time"
)

// errNoAnswer is why a node is unreachable that has accepted a connection, and has said nothing in time.
var errNoAnswer = errors.New("takes the connection, but does not answer")

// timedHello is hello, but records errNoAnswer if the attempt to connect has timed out.
// gRPC's own error tells only how it has closed the connection.
func (n *node) timedHello(ctx context.Context) (reached bool, err error) {
	began := time.Now()
	reached, err = n.hello(ctx)
	if err != nil && !reached && time.Since(began) >= connectTimeout {
		n.pool.mu.Lock()
		defer n.pool.mu.Unlock()
		n.refusal = errNoAnswer
	}
	return reached, err
}

// gaveNoAnswer reports whether the node has accepted its last connection, and was silent until a timeout or ctx's deadline.
func (n *node) gaveNoAnswer(ctx context.Context) bool {
	n.pool.mu.Lock()
	defer n.pool.mu.Unlock()
	switch {
	case n.failure != nil:
		return errors.Is(n.failure, errNoAnswer)
	case n.refusal != nil:
		return errors.Is(n.refusal, errNoAnswer)
	}
	return n.tried && errors.Is(ctx.Err(), context.DeadlineExceeded)
}
