// Package localrpc describes an RPC that reaches the gRPC server's handlers from within the process.
package localrpc

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/internal/security/auth"
)

// Call is one call of a unary or server-streaming method.
type Call struct {
	Method      string // for example "wpd.log.v1.LogService/GetLog"
	Credentials auth.Credentials
	// Receive fills in the request. It is called at most once, after the caller was authenticated.
	Receive func(proto.Message) error
	// Send takes each response. It must return soon after ctx ends.
	Send func(ctx context.Context, m proto.Message) error
}
