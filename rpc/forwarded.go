package rpc

import (
	"context"

	"google.golang.org/grpc/metadata"
)

type forwardedKey struct{}

// WithForwarded marks the context of a call that another node makes for a
// client of its own.
func WithForwarded(ctx context.Context) context.Context {
	return context.WithValue(ctx, forwardedKey{}, true)
}

// Forwarded says that another node makes the call for a client of its own: it
// must be done here, or not at all.
func Forwarded(ctx context.Context) bool { return ctx.Value(forwardedKey{}) != nil }

// WithFlag makes the calls that are forwarded under ctx carry a metadata key.
func WithFlag(ctx context.Context, key string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, key, "1")
}

// HasFlag reports whether the call that is served under ctx carries a metadata key.
func HasFlag(ctx context.Context, key string) bool {
	return len(metadata.ValueFromIncomingContext(ctx, key)) > 0
}
