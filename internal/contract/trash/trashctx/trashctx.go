// Package trashctx has the options of calls that concern the trash. The interfaces of wal/api cannot gain
// parameters, so these travel in the context.
package trashctx

import "context"

type (
	ownerKey   struct{}
	trimKey    struct{}
	routineKey struct{}
)

// WithOwner names the token whose share of the trash a deletion takes, for a call that another node may serve.
func WithOwner(ctx context.Context, token string) context.Context {
	return context.WithValue(ctx, ownerKey{}, token)
}

// Owner returns the token of WithOwner, or the empty string.
func Owner(ctx context.Context) string {
	token, _ := ctx.Value(ownerKey{}).(string)
	return token
}

// KeepTrim marks a trim as an operator's, so that the trash keeps the log as it was. It works through a dialled client too.
func KeepTrim(ctx context.Context) context.Context { return context.WithValue(ctx, trimKey{}, true) }

// KeepsTrim reports whether the context is from KeepTrim.
func KeepsTrim(ctx context.Context) bool { return ctx.Value(trimKey{}) != nil }

// Routine marks a deletion that the log's own settings ask for. The trash does not keep such a log.
func Routine(ctx context.Context) context.Context { return context.WithValue(ctx, routineKey{}, true) }

// IsRoutine reports whether the context is from Routine.
func IsRoutine(ctx context.Context) bool { return ctx.Value(routineKey{}) != nil }
