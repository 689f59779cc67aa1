package router

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/topics"
)

// MarkersEnd implements topics.Forker.
func (t *Topics) MarkersEnd(ctx context.Context, log fragment.LogID, tail fragment.LSN) (fragment.LSN, error) {
	return locally(ctx, t.router, func(*wal.Service) (fragment.LSN, error) {
		return t.own.MarkersEnd(ctx, log, tail)
	})
}

// Fork implements topics.Forker.
func (t *Topics) Fork(ctx context.Context, source *topics.Topic, name string, at []fragment.LSN) (*topics.Topic, error) {
	return locally(ctx, t.router, func(*wal.Service) (*topics.Topic, error) {
		return t.own.Fork(ctx, source, name, at)
	})
}
