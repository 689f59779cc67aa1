package server

import (
	"context"

	"github.com/wpd-io/wpd/wal/changelog"
)

// withOrigin lets the node's log say where a change came from.
func (c *call) withOrigin(ctx context.Context) context.Context {
	if c.local != nil {
		return changelog.WithOrigin(ctx, "console", c.from())
	}
	return changelog.WithOrigin(ctx, "grpc", c.from())
}
