package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// unary wraps a generated handler. It admits the call before its request is received, and converts its error to a wpd
// status.
func (s *Server) unary(handle grpc.MethodHandler) grpc.MethodHandler {
	return func(impl any, ctx context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (_ any, err error) {
		c := callOf(ctx)
		defer func() { err = c.end(ctx, err, recover()) }()
		if err := c.begin(ctx); err != nil {
			return nil, err
		}
		if c.auth.Waits() {
			defer c.auth.Watch(c.cancel)()
		}
		served := retry.WithCutoff(auth.With(c.withOrigin(ctx), c.auth), s.cutoff)
		return handle(impl, served, func(v any) error { return c.receive(ctx, decode, v) }, nil)
	}
}

// streaming is unary for streams.
func (s *Server) streaming(handle grpc.StreamHandler) grpc.StreamHandler {
	return func(impl any, stream grpc.ServerStream) (err error) {
		ctx := stream.Context()
		c := callOf(ctx)
		defer func() { err = c.end(ctx, err, recover()) }()
		if err := c.begin(ctx); err != nil {
			return err
		}
		if c.m.foreign {
			defer context.AfterFunc(c.s.closing, func() { c.cancel(api.ErrClosed) })()
		}
		if c.m.upload {
			return handle(impl, &uploadStream{callStream: callStream{stream, c, auth.With(ctx, c.auth)}})
		}
		if !c.m.answersAccepted() {
			defer c.auth.Watch(c.cancel)()
		}
		return handle(impl, &callStream{stream, c, auth.With(ctx, c.auth)})
	}
}

// callStream is the stream of a call.
type callStream struct {
	grpc.ServerStream
	call *call
	ctx  context.Context
}

// Context implements grpc.ServerStream.
func (x *callStream) Context() context.Context { return x.ctx }

// RecvMsg implements grpc.ServerStream.
func (x *callStream) RecvMsg(v any) error { return x.call.receive(x.ctx, x.ServerStream.RecvMsg, v) }

// SendMsg implements grpc.ServerStream.
func (x *callStream) SendMsg(v any) error {
	if err := x.call.maySend(); err != nil {
		return err
	}
	err := x.ServerStream.SendMsg(v)
	if err == nil {
		x.call.answered.Store(true)
	}
	return err
}

// begin lets the call in, or says why not.
func (c *call) begin(ctx context.Context) error {
	if c.refused == nil {
		c.refused = c.mayBegin(ctx)
	}
	if c.refused != nil {
		return c.refused
	}
	if c.m.oneRequest && c.waiting.Load() {
		c.timer = time.AfterFunc(c.s.cfg.Limits.StallTimeout, func() { c.cancel(c.lateError()) })
	}
	return nil
}

func (c *call) mayBegin(ctx context.Context) error {
	if !c.begun.CompareAndSwap(callNew, callBegun) {
		return ctx.Err() // the client has already cancelled it
	}
	md, _ := metadata.FromIncomingContext(ctx)
	if err := c.authorize(ctx, md); err != nil {
		return err
	}
	// This comes first, because the caller takes an error about the cluster for an answer of the node that it meant.
	if err := rpc.CheckCallee(md, c.s.cfg.Identity); err != nil {
		return err
	}
	for _, cluster := range md.Get(rpc.MetadataCluster) {
		if cluster != c.s.cfg.ClusterID {
			return &api.WrongClusterError{Have: c.s.cfg.ClusterID}
		}
	}
	c.conn.noteZone(md)
	if c.m.always {
		return nil
	}
	if c.s.drained.Err() != nil {
		return fmt.Errorf("this node is about to stop: %w", api.ErrClosed)
	}
	if err := c.s.logs.Refusal(); err != nil || c.m.whileSick {
		return err
	}
	return c.leaveIfSick()
}

// leaveIfSick refuses the call if the node's metadata are stale, or else arranges for its end once they are. That
// closes its connection: the handler may be blocked on the disk, and a client knows which calls to repeat after that.
func (c *call) leaveIfSick() error {
	withdrawal := c.s.logs.Withdrawal()
	if err := withdrawal.Refusal(); err != nil {
		return err
	}
	if c.conn != nil {
		c.keepConn = withdrawal.OnRefusal(func(error) {
			_ = c.conn.Close() // its reading goroutine sees the error
		})
	}
	return nil
}

// receive receives a message of the call.
func (c *call) receive(ctx context.Context, receive func(any) error, v any) error {
	c.awaitMessage()
	in := received{message: v}
	err := receive(&in)
	late := c.arrived()
	if err == nil {
		c.gotMessage(in)
	}
	if late { // the call ends with this error in any case, so it must have no effect
		return c.lateError()
	}
	if err == nil && in.err != nil {
		err = fmt.Errorf("%w: malformed message: %w", api.ErrInvalid, in.err)
	}
	c.throttleMalformed(err)
	if err != nil {
		return err
	}
	if err := c.auth.Request(ctx, v); err != nil {
		return err
	}
	if err := c.countIfLasting(v); err != nil {
		return err
	}
	return c.visibleIn(ctx, v)
}

// end releases the call's resources, and converts its outcome to a gRPC status.
func (c *call) end(ctx context.Context, err error, panicked any) error {
	if c.unwatch != nil {
		c.unwatch()
	}
	if c.keepConn != nil {
		c.keepConn()
	}
	if c.begun.Load() != callAbandoned {
		c.give()
	}
	switch cause := context.Cause(ctx); {
	case panicked != nil:
		err = c.s.panicked(panicked)
	case err != nil && cause != nil && ctx.Err() == context.Canceled && !errors.Is(cause, context.Canceled):
		err = cause // the server cancelled it
	case cause != nil && errors.Is(cause, context.Canceled):
		c.countCancel()
	}
	if !c.m.always {
		err = c.s.logs.Explain(err)
	}
	if errors.Is(err, health.ErrNoBucket) && !errors.Is(err, api.ErrUncertain) {
		err = c.s.sendAway(err)
	}
	answer := c.finish(ctx, err)
	if answer != nil && strings.HasPrefix(c.m.name, "wpd.log.") {
		repeatError(ctx, answer)
	}
	return answer
}

// metadataReason is a trailer beside rpc.MetadataError. It has the reason as plain text, such as FENCED.
const metadataReason = "wpd-reason"

// repeatError puts the Error of a status, and its reason, into trailers too. To find them in the status, a client
// needs google.rpc.Status, which is not among our proto files.
func repeatError(ctx context.Context, answer error) {
	s := status.Convert(answer)
	trailer := metadata.MD{}
	for _, detail := range s.Details() {
		switch d := detail.(type) {
		case *logv1.Error:
			d.Message = s.Message()                           // the shorter one
			if encoded, err := proto.Marshal(d); err == nil { // it was just decoded
				trailer.Set(rpc.MetadataError, string(encoded))
			}
		case *errdetails.ErrorInfo:
			trailer.Set(metadataReason, d.GetReason())
		}
	}
	_ = grpc.SetTrailer(ctx, trailer) // fails only if the client has left
}

// finish converts the call's outcome to the status for the client, and records it in metrics, log and audit log.
func (c *call) finish(ctx context.Context, err error) error {
	answer := rpc.Status(err)
	code := status.Code(answer)
	c.s.metrics.calls.WithLabelValues(c.m.label, code.String()).Inc()
	c.log(ctx, code, err)
	c.audit(code, err)
	return answer
}

// countCancel counts a call that its client has cancelled, and closes a connection that cancels too many.
func (c *call) countCancel() {
	if c.conn == nil || !c.conn.reset(time.Now(), c.answered.Load()) {
		return
	}
	if skipped, ok := c.s.logResets.Allow(); ok {
		c.s.cfg.Logger.Warn("closed a connection that takes back its calls", "peer", c.from(),
			"limit", c.s.cfg.Limits.Resets, "closed_since", skipped)
	}
	_ = c.conn.Close() // its reading goroutine sees the error
}

func (c *call) log(ctx context.Context, code codes.Code, err error) {
	log, level, skipped, ok := c.s.cfg.Logger, slog.LevelDebug, 0, true
	switch {
	case code == codes.Internal:
		level = slog.LevelError
		skipped, ok = c.s.logErrors.Allow()
	case c.refused != nil || code == codes.ResourceExhausted || c.quota != nil && errors.Is(err, c.quota.full):
		level = slog.LevelInfo
		skipped, ok = c.s.logRefused.Allow()
	}
	if !ok {
		level = slog.LevelDebug
	}
	if !log.Enabled(ctx, level) {
		return
	}
	a := []any{"method", c.m.label, "request", c.request, "peer", c.from(), "code", code.String(), "took", time.Since(c.start)}
	if err != nil {
		a = append(a, "err", err)
	}
	if skipped > 0 {
		a = append(a, "not_logged_since", skipped)
	}
	log.Log(ctx, level, "call", a...)
}

// panicked logs a panic, and returns an error whose text is not sent to the client.
func (s *Server) panicked(p any) error {
	s.cfg.Logger.Error("panic in a call", "panic", p, "stack", string(debug.Stack()))
	return fmt.Errorf("panic: %v", p)
}
