package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc/status"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/telemetry/tracing"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logcall"
)

// newAppendStreams lets a stream have about as much in flight as a wpd.Writer, and all streams as much as a
// wpd.Client. The batches are those in the buffer of the log's writer, not copies.
func newAppendStreams(s *Server) *streamSet {
	receive := int(s.cfg.Limits.ReceiveBytes)
	return newStreamSet(streamSetConfig{Logs: s.logs, Cluster: s.cfg.ClusterID, StreamBytes: 3 * receive, NodeBytes: 4 * receive})
}

func (x *entryService) AppendStream(stream logv1.EntryService_AppendStreamServer) error {
	ctx := stream.Context()
	x.s.appends.Add(1)
	defer x.s.appends.Add(-1)
	x.s.metrics.appends.Inc()
	defer x.s.metrics.appends.Dec()

	leave, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer auth.From(ctx).Watch(cancel)()
	defer context.AfterFunc(x.s.drained, func() { cancel(fmt.Errorf("this node is about to stop: %w", api.ErrClosed)) })()

	client := &streamClient{s: x.s, stream: stream}
	open, err := client.awaitOpen(leave)
	if err != nil {
		return err
	}
	opened, err := x.openStream(leave, open)
	if err != nil {
		return err
	}
	client.log = opened.Opened.Log
	if err := client.sendOpened(opened.Opened); err != nil {
		return err
	}
	err = opened.Run(ctx, leave, client)
	if _, ok := err.(interface{ GRPCStatus() *status.Status }); ok || err == nil { // a wrapped status would lose its code
		return err
	}
	return opened.WithLastStored(err)
}

func (x *entryService) openStream(ctx context.Context, m *logv1.StreamOpen) (*appendStream, error) {
	if m.GetLog() != "" {
		if err := auth.From(ctx).Allow(auth.Append, m.GetLog()); err != nil {
			return nil, err
		}
	}
	if m.GetResume() != "" {
		return x.resumeStream(ctx, m)
	}
	log, err := logcall.Resolve(ctx, x.s.logs, targetOf(m))
	if err != nil {
		return nil, err
	}
	if err := x.s.mayAppendEntries(ctx, log); err != nil {
		return nil, err
	}
	return x.streams.Open(ctx, api.OpenRequest{Log: log, Name: m.GetProducer(), Exclusive: m.GetExclusive(), Term: m.GetTerm()})
}

// resumeStream looks at the session's log first, so that a deleted one is reported as that, whatever has its name now.
func (x *entryService) resumeStream(ctx context.Context, m *logv1.StreamOpen) (*appendStream, error) {
	if x.s.cfg.ReadOnly { // to resume changes nothing, so the logs would not refuse it
		return nil, api.ErrReadOnly
	}
	session, err := x.streams.Decode(m.GetResume())
	if err != nil {
		return nil, err
	}
	if err := x.s.mayAppendEntries(ctx, session.Log); err != nil {
		return nil, err
	}
	stream, err := x.streams.Resume(ctx, session, m.GetProducer())
	if err != nil {
		return nil, err
	}
	log, err := logcall.Resolve(ctx, x.s.logs, targetOf(m))
	if err != nil {
		return nil, err
	}
	if log != session.Log {
		return nil, fmt.Errorf("%w: resume belongs to log %d, but the request names log %d", api.ErrInvalid, session.Log, log)
	}
	return stream, nil
}

func (s *Server) mayAppendEntries(ctx context.Context, log fragment.LogID) error {
	if err := auth.From(ctx).AllowID(ctx, auth.Append, log); err != nil {
		return err
	}
	return s.visibleForEntries(ctx, log)
}

// streamClient implements appendClient.
type streamClient struct {
	s      *Server
	stream logv1.EntryService_AppendStreamServer
	log    fragment.LogID
}

// awaitOpen receives in another goroutine. To interrupt Recv would end the call without a reason.
func (c *streamClient) awaitOpen(ctx context.Context) (*logv1.StreamOpen, error) {
	var m *logv1.AppendStreamRequest
	received := make(chan error, 1)
	c.Go(func() {
		var err error
		m, err = c.stream.Recv()
		received <- err
	})
	patience := c.s.cfg.Limits.StallTimeout
	select {
	case err := <-received:
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	case <-time.After(patience):
		return nil, &api.BusyError{What: fmt.Sprintf("the stream's first message did not come within %v", patience)}
	}
	if m.GetOpen() == nil {
		return nil, c.malformed("the first message must be open")
	}
	return m.GetOpen(), nil
}

func (c *streamClient) malformed(text string) error {
	err := malformed("%s", text)
	callOf(c.stream.Context()).throttleMalformed(err)
	return err
}

func (c *streamClient) sendOpened(o streamOpened) error {
	return c.stream.Send(&logv1.AppendStreamResponse{Kind: &logv1.AppendStreamResponse_Opened{Opened: &logv1.StreamOpened{
		LogId: uint64(o.Log), LastSequence: o.Last, LastLsn: uint64(o.LastLSN), TailLsn: uint64(o.Tail),
		Generation: uint64(o.Generation), Resume: o.Resume, ProducerId: uint64(o.Producer), Epoch: uint64(o.Epoch),
	}}})
}

func (c *streamClient) Receive(ctx context.Context) (streamBatch, error) {
	m, err := c.stream.Recv()
	if err != nil {
		return streamBatch{}, err
	}
	if m.GetFinish() != nil {
		return streamBatch{}, errFinished
	}
	b := m.GetBatch()
	if b == nil {
		return streamBatch{}, c.malformed("each message after the first must be a batch, or finish")
	}
	if err := auth.From(ctx).AllowID(ctx, auth.Append, c.log); err != nil {
		return streamBatch{}, err
	}
	entries, refusal := entriesFrom(b.GetEntries())
	return streamBatch{Sequence: b.GetSequence(), Entries: entries, IfTail: fragment.LSN(b.GetIfTail()), Refusal: refusal}, nil
}

func (c *streamClient) Charge(ctx context.Context, bytes int) error {
	return auth.From(ctx).Charge(ctx, bytes, c.log)
}

func (c *streamClient) Trace() *tracing.Span {
	return c.s.traceCall(c.stream.Context(), "EntryService")
}

func (c *streamClient) Send(a streamAnswer) error {
	return c.stream.Send(&logv1.AppendStreamResponse{Kind: &logv1.AppendStreamResponse_Appended{Appended: &logv1.StreamAppended{
		Sequence: a.Sequence, FromLsn: uint64(a.Ack.From), ToLsn: uint64(a.Ack.To), TimeMicros: int64(a.Ack.Time),
		Durability: logv1.Durability(a.Ack.Durability),
	}}})
}

func (c *streamClient) Go(f func()) {
	c.s.receivers.Go(func() {
		defer func() {
			if p := recover(); p != nil {
				callOf(c.stream.Context()).cancel(c.s.panicked(p))
			}
		}()
		f()
	})
}
