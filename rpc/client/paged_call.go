package client

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/wpd-io/wpd/wal/api"
)

// pagedCall is one FilterEntries or ReadPrefix call. A goroutine receives, so that Next can obey its context.
type pagedCall[T any] struct {
	used      credentials
	cancel    context.CancelFunc
	back      <-chan struct{} // as in stream
	responses chan *T
	err       error     // why responses is closed
	end       api.Chunk // see endOfRead; set with err
}

// beginFunc sends a call's request, and receives and checks its first response.
type beginFunc[T any] func(context.Context, *conn) (_ grpc.ServerStreamingClient[T], first *T, _ error)

// openPaged makes a call at a node, and waits for its first response as long as ctx allows.
func openPaged[T any](ctx context.Context, p *pool, n *node, begin beginFunc[T]) (*pagedCall[T], *T, error) {
	conn, err := n.acquire()
	if err != nil {
		return nil, nil, err
	}
	used := n.credentials(conn)
	life, cancel := context.WithCancel(p.outgoing(p.ctx, newRequest(), used.token))
	watched, unwatch := n.silence.watchRead(life)
	end := func() {
		cancel()
		unwatch()
		conn.release()
	}
	stop := context.AfterFunc(ctx, cancel)
	n.silence.expect()
	in, first, err := begin(watched, conn)
	n.silence.settle()
	if !stop() && err == nil {
		err = ctx.Err()
	}
	n.noteOutcome(ctx, true, err)
	err = p.foreign(n, p.callError(ctx, err, false))
	call := &pagedCall[T]{used: used, cancel: cancel, back: n.awaitsReturn(), responses: make(chan *T, 1)}
	if err == nil {
		err = p.start(func() {
			defer end()
			defer close(call.responses)
			call.err = receiveAll(life, n, in, call.responses)
			call.end = endOfRead(in, call.err)
		})
	}
	if err != nil {
		end()
		return nil, nil, used.renew(err)
	}
	return call, first, nil
}

// receiveAll passes on the responses of a call at a node, and returns why the call has ended.
func receiveAll[T any](ctx context.Context, n *node, in grpc.ServerStreamingClient[T], responses chan<- *T) error {
	for {
		m, err := in.Recv()
		if err != nil {
			return err
		}
		n.silence.heard.Add(1)
		select {
		case responses <- m:
		case <-ctx.Done():
			return status.FromContextError(ctx.Err()).Err()
		}
	}
}
