package topics

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
)

// Sent is an idempotent producer's record batch that is not checked yet.
type Sent struct {
	Topic string // as a log's name
	Log   fragment.LogID
	Bytes []byte
}

// Forwarder serves producers that do not find a partition's writer themselves. Methods without a
// comment are those of Service.
type Forwarder interface {
	Describe(ctx context.Context, name string) (*Topic, error)
	// AppendAtWriter stores a batch, and returns its first LSN. If this node writes the log, it appends the
	// result of decode, which it calls for each attempt. Errors: those of decode and of Service.Append.
	AppendAtWriter(ctx context.Context, s Sent, decode func() (Batch, error)) (fragment.LSN, error)
}
