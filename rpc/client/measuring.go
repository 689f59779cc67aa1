package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/wpd-io/wpd/rpc"
	adminv1 "github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/api"
)

// measuredWait is how long a node may take to stop a measurement, delete its objects, and send its final status.
const measuredWait = rpc.MeasuredRemoval + 10*time.Second

// Measuring is a series of measurements of a node's bucket. Their objects are deleted at the end. It is not safe for
// concurrent use.
type Measuring struct {
	pool    hiddenPool
	release func() // of the connection
	cancel  context.CancelFunc
	stream  grpc.BidiStreamingClient[adminv1.MeasureRawRequest, adminv1.MeasureRawResponse]

	last   error // the stream's final error; io.EOF: the node ended it normally
	ended  sync.Once
	late   *time.Timer // aborts the stream
	closed sync.Once
	err    error // of Close
}

// MeasureRaw begins measurements; ctx bounds the beginning only. Close must
// follow.
func (a *Admin) MeasureRaw(ctx context.Context) (*Measuring, error) {
	p := poolOf(a.pool)
	n, _, err := p.reach(ctx)
	if err != nil {
		return nil, err
	}
	c, err := n.acquire()
	if err != nil {
		return nil, err
	}
	m := &Measuring{pool: p, release: c.release}
	var life context.Context
	life, m.cancel = context.WithCancel(p.outgoing(p.ctx, newRequest(), p.token()))
	stop := context.AfterFunc(ctx, m.cancel)
	m.stream, err = c.admin.MeasureRaw(life)
	if !stop() && err == nil {
		err = ctx.Err()
	}
	if err != nil {
		m.free()
		return nil, p.callError(ctx, err, false)
	}
	return m, nil
}

// Measure runs one measurement. After an error, only Close may be called. Errors: ErrForbidden, ErrInvalid,
// *LimitError, *BusyError (another measurement or verification is running); ctx's, once the node has stopped and
// deleted its objects.
func (m *Measuring) Measure(ctx context.Context, r *adminv1.MeasureRawRequest) (answer *adminv1.MeasureRawResponse, err error) {
	if err = m.stream.Send(r); err == nil || errors.Is(err, io.EOF) {
		stop := context.AfterFunc(ctx, m.end)
		answer, err = m.stream.Recv() // after io.EOF from Send, this returns the reason
		// An answer that crosses the end is dropped: the caller's next request would abort the stream.
		for ended := !stop(); ended && err == nil; {
			_, err = m.stream.Recv()
		}
	}
	if err == nil {
		return answer, nil
	}
	m.last = err
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case errors.Is(err, io.EOF):
		return nil, protocolErrorf("it ends a measurement without an answer")
	}
	return nil, poolOf(m.pool).callError(ctx, err, false)
}

// end tells the node that there is no more to measure.
func (m *Measuring) end() {
	m.ended.Do(func() {
		_ = m.stream.CloseSend() // it never fails
		m.late = time.AfterFunc(measuredWait, m.cancel)
	})
}

// Close waits until the node has deleted its objects. An error means that they may remain. It is idempotent.
func (m *Measuring) Close() error {
	m.closed.Do(func() { m.err = m.close() })
	return m.err
}

func (m *Measuring) close() error {
	m.end()
	for m.last == nil {
		_, m.last = m.stream.Recv()
	}
	m.late.Stop()
	m.free()
	if errors.Is(m.last, io.EOF) || len(status.Convert(m.last).Details()) > 0 {
		return nil // the node sends its final status only after the deletion
	}
	p := poolOf(m.pool)
	return fmt.Errorf("%w: what was made to measure the bucket may not be removed yet: %w", api.ErrUncertain, p.callError(p.ctx, m.last, false))
}

func (m *Measuring) free() {
	m.cancel()
	m.release()
}
