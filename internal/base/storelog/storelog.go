// Package storelog passes a command's logger to every bucket that the command opens. It travels through the
// context, because a node in the command's process opens its buckets itself, and is otherwise silent.
package storelog

import (
	"context"
	"log/slog"
)

type key struct{}

// With returns a context in which a bucket that is opened without a logger uses this one.
func With(ctx context.Context, logger *slog.Logger) context.Context {
	return context.WithValue(ctx, key{}, logger)
}

// Of returns the logger of [With]; nil if there is none.
func Of(ctx context.Context) *slog.Logger {
	logger, _ := ctx.Value(key{}).(*slog.Logger)
	return logger
}
