package wpd

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// A connection gives a reader its own bytes, and ends all calls when it is closed. For a service in
// the same process, the client does both. Such a service returns the very bytes that it has yet to
// upload, and those of its cache, from which it also compacts and cleans. See also reader_memory.go.

// refusal returns an error once the client's own node serves no more calls. No other node can take its place, so
// nothing may be retried then.
func (c *Client) refusal() error {
	if c.node == nil {
		return nil
	}
	return c.node.Refusal()
}

// explain names the cause of an error, if that is that the client's own node is superseded.
func (c *Client) explain(err error) error {
	if c.node == nil {
		return err
	}
	return c.node.Explain(err)
}

// ownEntry returns a filter's match that shares no memory with the service.
func (c *Client) ownEntry(e fragment.Entry) fragment.Entry {
	if c.dialled {
		return e
	}
	return cloneEntry(e)
}

// whileOpen makes a call that may wait for entries, and ends it with ErrClosed when the client is closed.
func whileOpen[T any](ctx context.Context, c *Client, call func(context.Context) (T, error)) (result T, err error) {
	if c.dialled {
		return call(ctx)
	}
	if c.reads.Err() != nil {
		return result, c.explain(ErrClosed)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.reads, cancel)()
	result, err = call(ctx)
	if err != nil && c.reads.Err() != nil {
		err = ErrClosed
	}
	return result, c.explain(err)
}

// awaitTail asks for the tail at a level that may wait.
func (l *Log) awaitTail(ctx context.Context, level api.Level) (LSN, error) {
	return whileOpen(ctx, l.client, func(ctx context.Context) (LSN, error) {
		tail, _, err := l.client.service.Tail(ctx, l.id, level)
		return tail, err
	})
}
