package peer

import (
	"context"
	"errors"
	"io"
	"sync"

	"google.golang.org/grpc"

	peerv1 "github.com/wpd-io/wpd/rpc/wpdpb/peerv1"

	"github.com/wpd-io/wpd/cluster/health"
)

// Feed gives the messages of a chain's feed. Next is not safe for concurrent
// use; Close may be called at any time.
type Feed struct {
	c      *Client
	addr   string
	conn   *conn
	ctx    context.Context
	cancel context.CancelFunc
	in     grpc.ServerStreamingClient[peerv1.FollowResponse]
	end    sync.Once
}

// Follow opens the feed of a chain at the node that writes it. The feed lasts until the node ends it, ctx ends, or
// Close is called. The caller must call Close. If the node does not have the chain, the first Next returns the error.
func (c *Client) Follow(ctx context.Context, to health.Callee, q *peerv1.FollowRequest) (*Feed, error) {
	x, _, err := c.acquire(to, true)
	if err != nil {
		return nil, &BrokenError{Addr: to.Addr, Err: err}
	}
	f := &Feed{c: c, addr: to.Addr, conn: x}
	f.ctx, f.cancel = context.WithCancel(ctx)
	out, err := c.outgoing(f.ctx)
	if err == nil {
		f.in, err = x.rpc.Follow(out, q)
	}
	if err != nil {
		err = f.callError(err)
		_ = f.Close()
		return nil, err
	}
	return f, nil
}

// Next returns the next message; the bytes are the caller's. io.EOF: the chain
// is over. Errors: *Error, those of wal/api, *BrokenError.
func (f *Feed) Next() ([]byte, error) {
	m, err := f.in.Recv()
	if err != nil {
		err = f.callError(err)
		_ = f.Close()
		return nil, err
	}
	return m.GetMessage(), nil
}

func (f *Feed) callError(err error) error {
	if errors.Is(err, io.EOF) {
		return io.EOF
	}
	if said := fromStatus(err); said != nil {
		return said
	}
	return f.c.broken(f.ctx, f.addr, true, err)
}

// Close ends the feed. Idempotent.
func (f *Feed) Close() error {
	f.end.Do(func() {
		f.cancel()
		f.c.release(f.conn, false)
	})
	return nil
}
