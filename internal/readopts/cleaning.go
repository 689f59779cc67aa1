package readopts

import (
	"context"

	"github.com/wpd-io/wpd/wal/api"
)

type cleaningKey struct{}

// WithCleaning makes a read from a bucket keep To and DroppedTombstone of the cleaned part that it
// reads in *met. That part is newer than the caller's view of the log if a cleaning overtakes the read.
func WithCleaning(ctx context.Context, met *api.CleaningInfo) context.Context {
	return context.WithValue(ctx, cleaningKey{}, met)
}

// NoteCleaning sets the value of WithCleaning, if the context has one.
func NoteCleaning(ctx context.Context, c api.CleaningInfo) {
	if met, ok := ctx.Value(cleaningKey{}).(*api.CleaningInfo); ok {
		*met = c
	}
}
