package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

var (
	errTransferStalled = &api.BusyError{What: "the client's transfer has stalled"}
	errTransferDrained = fmt.Errorf("this node is about to stop: %w", api.ErrClosed)
)

// clientWait is the time that a transfer waits for its client. Safe for concurrent use.
type clientWait struct{ since atomic.Pointer[time.Time] }

// BlockedSince implements logservice.TransferClient.
func (w *clientWait) BlockedSince() time.Time {
	if since := w.since.Load(); since != nil {
		return *since
	}
	return time.Time{}
}

// begin starts a wait for a piece that has already taken some time. It calls abort if the client stalls before end.
func (w *clientWait) begin(waited time.Duration, abort func()) (end func()) {
	w.since.Store(new(time.Now().Add(-waited)))
	timer := time.AfterFunc(logservice.TransferStallTimeout-waited, abort)
	return func() {
		timer.Stop()
		w.since.Store(nil)
	}
}

// uploadMessage is a request of WriteSnapshot or AppendValue.
type uploadMessage interface {
	proto.Message
	GetData() []byte
	GetLast() bool
}

// uploadReader returns the bytes of an upload. It returns io.EOF only if the client has marked a message as the last,
// and has then ended its side. It implements logservice.TransferClient.
type uploadReader[M uploadMessage] struct {
	clientWait
	s    *Server
	recv func() (M, error)

	stalled chan struct{} // closed by Abort
	once    sync.Once

	data []byte // what is left of the current message
	last bool   // that message is marked
	err  error  // of all further reads

	// Both count since the last full piece.
	waited time.Duration
	bytes  int
}

func newUploadReader[M uploadMessage](s *Server, recv func() (M, error)) *uploadReader[M] {
	return &uploadReader[M]{s: s, recv: recv, stalled: make(chan struct{})}
}

// Abort implements logservice.TransferClient. It does not disturb an upload that is complete.
func (r *uploadReader[M]) Abort() { r.once.Do(func() { close(r.stalled) }) }

// first returns the message that describes the upload. Its data comes from Read too.
func (r *uploadReader[M]) first() (M, error) {
	m, err := r.receive()
	if err == io.EOF {
		return m, fmt.Errorf("%w: the stream has ended without a message", api.ErrInvalid)
	}
	r.data = m.GetData()
	r.last = m.GetLast()
	return m, err
}

func (r *uploadReader[M]) Read(p []byte) (int, error) {
	for len(r.data) == 0 && r.err == nil {
		r.err = r.next()
	}
	if r.err != nil {
		return 0, r.err
	}
	n := copy(p, r.data)
	r.data = r.data[n:]
	return n, nil
}

func (r *uploadReader[M]) next() error {
	m, err := r.receive()
	switch {
	case err == io.EOF && !r.last:
		return fmt.Errorf("%w: the stream has ended before a message with last, so the upload does not count", api.ErrInvalid)
	case err != nil:
		return err
	case r.last:
		return fmt.Errorf("%w: a message follows the one with last, so the upload does not count", api.ErrInvalid)
	}
	m.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, _ protoreflect.Value) bool {
		if f.Name() != "data" && f.Name() != "last" {
			err = fmt.Errorf("%w: a later message has %s, so the upload does not count; only the first may have other fields than data and last", api.ErrInvalid, f.Name())
		}
		return err == nil
	})
	r.data = m.GetData()
	r.last = m.GetLast()
	return err
}

// receive waits for a message in another goroutine. Only the end of the call interrupts gRPC's own wait, and the
// client would then get no reason.
func (r *uploadReader[M]) receive() (none M, _ error) {
	if r.s.drained.Err() != nil && !r.last {
		return none, errTransferDrained
	}
	type result struct {
		message M
		err     error
	}
	arrived := make(chan result, 1)
	r.s.receivers.Go(func() {
		m, err := r.recv()
		arrived <- result{m, err}
	})
	began := time.Now()
	defer r.begin(r.waited, r.Abort)()
	select {
	case got := <-arrived:
		r.noteProgress(len(got.message.GetData()), time.Since(began))
		return got.message, got.err
	case <-r.stalled:
		return none, errTransferStalled
	case <-r.s.drained.Done():
		return none, errTransferDrained
	}
}

func (r *uploadReader[M]) noteProgress(bytes int, took time.Duration) {
	r.bytes += bytes
	r.waited += took
	if r.bytes >= logservice.TransferPieceBytes {
		r.bytes = 0
		r.waited = 0
	}
}

// explain returns the stream's own error in the place of the one that it has caused. That may be a status of gRPC.
func (r *uploadReader[M]) explain(err error) error {
	if r.err != nil && r.err != io.EOF {
		return r.err
	}
	return err
}

// downloadSender sends the responses of a download. It implements logservice.TransferClient.
type downloadSender struct {
	clientWait
	stream grpc.ServerStream
}

// download runs a handler that ends when the node stops or is sick, as a read does.
func (s *Server) download(stream grpc.ServerStream, handle func(context.Context, *downloadSender) error) error {
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	defer context.AfterFunc(s.drained, func() { cancel(errTransferDrained) })()
	defer s.logs.Withdrawal().LimitRead(ctx, health.ReadGrace, cancel)()
	err := handle(ctx, &downloadSender{stream: stream})
	if cause := context.Cause(ctx); err != nil && errors.Is(cause, api.ErrClosed) {
		return cause
	}
	return s.sendAway(err)
}

// Abort implements logservice.TransferClient.
func (d *downloadSender) Abort() { callOf(d.stream.Context()).cancel(errTransferStalled) }

func (d *downloadSender) send(message any) error {
	defer d.begin(0, d.Abort)()
	return d.stream.SendMsg(message)
}

// sendAll sends the first response, and then one for each piece of data.
func (d *downloadSender) sendAll(first any, data io.Reader, response func(piece []byte) any) error {
	if err := d.send(first); err != nil {
		return err
	}
	piece := make([]byte, rpc.ReadFrameBytes) // each response is encoded before send returns
	for {
		n, err := data.Read(piece)
		if n > 0 {
			if err := d.send(response(piece[:n])); err != nil {
				return err
			}
		}
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
}
