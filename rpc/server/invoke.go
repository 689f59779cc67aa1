package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logcall"
)

// Invoke is for the node's web console. It runs a call that arrived by another transport through
// the same rules, quotas, audit log and metrics as a gRPC call. That transport limits the number
// of calls, and waits for them: Drain ends their streams, but Close does not wait.
func (s *Server) Invoke(ctx context.Context, x logcall.LocalRPC) *logv1.Error {
	m := s.methods["/"+x.Method]
	if m == nil || m.invoke == nil || m.peers {
		return rpc.ToError(fmt.Errorf("method %.200q: %w", x.Method, api.ErrNotFound))
	}
	c := &call{s: s, m: m, start: time.Now(), local: &x.Credentials}
	ctx = c.attach(ctx)
	defer c.cancel(nil)
	err := m.invoke(&localStream{ctx: ctx, call: x})
	if err == nil {
		return nil
	}
	answer := status.Convert(err)
	for _, detail := range answer.Details() {
		if e, ok := detail.(*logv1.Error); ok {
			return e
		}
	}
	if answer.Code() == codes.Canceled || answer.Code() == codes.DeadlineExceeded {
		return rpc.ToError(fmt.Errorf("%w: %s", api.ErrUncertain, answer.Message()))
	}
	return &logv1.Error{Message: answer.Message()}
}

func invokeUnary(impl any, handle grpc.MethodHandler) func(*localStream) error {
	return func(s *localStream) error {
		response, err := handle(impl, s.ctx, s.RecvMsg, nil)
		if err != nil {
			return err
		}
		return rpc.Status(s.SendMsg(response))
	}
}

// localStream is the grpc.ServerStream of a call that came through Invoke. It has no metadata.
type localStream struct {
	ctx  context.Context
	call logcall.LocalRPC
}

func (s *localStream) Context() context.Context   { return s.ctx }
func (*localStream) SetHeader(metadata.MD) error  { return nil }
func (*localStream) SendHeader(metadata.MD) error { return nil }
func (*localStream) SetTrailer(metadata.MD)       {}

var errNoMessage = errors.New("the method has a codec of its own, and works only by gRPC")

func (s *localStream) RecvMsg(v any) error {
	m, ok := v.(*received).message.(proto.Message)
	if !ok {
		return errNoMessage
	}
	if err := s.call.Receive(m); err != nil {
		return err
	}
	if size := proto.Size(m); size > rpc.MessageBytesMax {
		return &api.LimitError{What: "bytes of a request", Limit: rpc.MessageBytesMax, Value: uint64(size)}
	}
	return nil
}

func (s *localStream) SendMsg(v any) error {
	m, ok := v.(proto.Message)
	if !ok {
		return errNoMessage
	}
	return s.call.Send(s.ctx, m)
}
