package server

import (
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/wal/api"
)

// uploads lists the methods that are served with an uploadStream.
var uploads = []string{"wpd.log.v1.TransactionService/AppendAtomicStream", "wpd.peer.v1.TransactionService/TransactStream"}

var errUploadStalled = &api.BusyError{What: "the next piece of the request did not come in time"}

// uploadStream is the stream of a call whose messages make up one request.
//
// Its handler holds memory while it receives, so each rpc.AppendFrameBytes must arrive within Limits.StallTimeout.
// Like a unary call, it does not end with its token: the caller would take that error for a refusal, although the
// request may have taken effect.
type uploadStream struct {
	callStream
	// Both count since the last full frame.
	waited time.Duration
	bytes  int
}

// RecvMsg implements grpc.ServerStream.
func (x *uploadStream) RecvMsg(v any) error {
	began := time.Now()
	stall := time.AfterFunc(x.call.s.cfg.Limits.StallTimeout-x.waited, func() { x.call.cancel(errUploadStalled) })
	err := x.callStream.RecvMsg(v)
	stall.Stop()
	x.waited += time.Since(began)
	if m, ok := v.(proto.Message); ok && err == nil {
		x.bytes += proto.Size(m)
	}
	if x.bytes >= rpc.AppendFrameBytes {
		x.waited = 0
		x.bytes = 0
	}
	return err
}

// SendMsg implements grpc.ServerStream.
func (x *uploadStream) SendMsg(v any) error { return x.ServerStream.SendMsg(v) }
