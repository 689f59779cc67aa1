package rpc

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

// A connection can lead to another node than the one that its calls are meant for. So each call names its node, and any
// other node refuses it before it does anything. The caller then drops the connection, because only a new one resolves
// the host name again. A call without a name is served.

// calleeKey has the identity of the node that a call is meant for.
const calleeKey = "wpd-callee"

// CheckCallee returns the status that refuses a call which is meant for another node than self. If self is empty, every
// call passes.
func CheckCallee(md metadata.MD, self string) error {
	named := md.Get(calleeKey)
	if self == "" || len(named) == 0 || named[0] == self {
		return nil
	}
	e := &logv1.Error{
		Reason:  logv1.ErrorReason_ERROR_REASON_UNAVAILABLE,
		Node:    self,
		Message: fmt.Sprintf("the call is meant for node %.80q, but the address leads to node %q", named[0], self),
	}
	s, err := status.New(codes.Unavailable, e.Message).WithDetails(e)
	if err != nil {
		return errors.Join(errors.New(e.Message), err)
	}
	return s.Err()
}

// IsWrongNode reports whether err is a status of CheckCallee. Converted to an error of wal/api, it is a plain ErrUnavailable. So a
// node that passes it on to its own caller is not taken for the wrong one.
func IsWrongNode(err error) bool {
	s, ok := status.FromError(err)
	if !ok || s.Code() != codes.Unavailable {
		return false
	}
	for _, d := range s.Details() {
		if e, ok := d.(*logv1.Error); ok {
			return e.GetReason() == logv1.ErrorReason_ERROR_REASON_UNAVAILABLE && e.GetNode() != ""
		}
	}
	return false
}

// CalleeGuard names the node in every call of one connection.
type CalleeGuard struct {
	// Callee returns the identity of the node that a call is meant for; empty: any node may serve it.
	Callee func() string
	// Drop is called for each call that the wrong node has refused, before that call returns. Later calls must use
	// a new connection. Those under way should end first, so that they too learn that nothing was done.
	Drop func()
}

// DialOptions returns the options that put the guard on a connection.
func (g CalleeGuard) DialOptions() []grpc.DialOption {
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(g.unary), grpc.WithChainStreamInterceptor(g.stream)}
}

func (g CalleeGuard) unary(ctx context.Context, method string, request, response any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	return g.inspect(invoke(g.name(ctx), method, request, response, cc, opts...))
}

func (g CalleeGuard) stream(ctx context.Context, d *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	s, err := open(g.name(ctx), d, cc, method, opts...)
	if err != nil {
		return nil, err
	}
	return guardedStream{ClientStream: s, guard: g}, nil
}

func (g CalleeGuard) name(ctx context.Context) context.Context {
	if identity := g.Callee(); identity != "" {
		return metadata.AppendToOutgoingContext(ctx, calleeKey, identity)
	}
	return ctx
}

// inspect returns err, and drops the connection if err shows that it leads to the wrong node.
func (g CalleeGuard) inspect(err error) error {
	if err != nil && IsWrongNode(err) {
		g.Drop()
	}
	return err
}

type guardedStream struct {
	grpc.ClientStream
	guard CalleeGuard
}

// RecvMsg implements grpc.ClientStream. It is the only method that returns the server's status.
func (s guardedStream) RecvMsg(m any) error { return s.guard.inspect(s.ClientStream.RecvMsg(m)) }
