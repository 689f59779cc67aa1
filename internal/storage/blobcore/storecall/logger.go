package storecall

import (
	"context"
	"log/slog"
)

type loggerKey struct{}

// WithLogger returns a context in which a bucket that is opened without a logger uses this one.
func WithLogger(ctx context.Context, logger *slog.Logger) context.Context {
	return context.WithValue(ctx, loggerKey{}, logger)
}

// LoggerOf returns the logger of [WithLogger]; nil if there is none.
func LoggerOf(ctx context.Context) *slog.Logger {
	logger, _ := ctx.Value(loggerKey{}).(*slog.Logger)
	return logger
}
