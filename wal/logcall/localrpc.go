package logcall

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/internal/security/auth"
)

// LocalRPC is one call of a unary or server-streaming method that reaches the gRPC server's handlers from within
// the process, as those of the console do.
type LocalRPC struct {
	Method      string // for example "wpd.log.v1.LogService/GetLog"
	Credentials auth.Credentials
	// Receive fills in the request. It is called at most once, after the caller was authenticated.
	Receive func(proto.Message) error
	// Send takes each response. It must return soon after ctx ends.
	Send func(ctx context.Context, m proto.Message) error
}
