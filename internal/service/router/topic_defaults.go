package router

import (
	"context"

	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/topics"
)

// Defaults implements topics.DefaultsAdmin.
func (t *Topics) Defaults(ctx context.Context) (topics.Defaults, error) {
	return locally(ctx, t.router, func(*wal.Service) (topics.Defaults, error) { return t.own.Defaults(ctx) })
}

// ChangeDefaults implements topics.DefaultsAdmin.
func (t *Topics) ChangeDefaults(ctx context.Context, change func(topics.Defaults) error, checkOnly bool) (topics.Defaults, error) {
	return locally(ctx, t.router, func(*wal.Service) (topics.Defaults, error) { return t.own.ChangeDefaults(ctx, change, checkOnly) })
}
