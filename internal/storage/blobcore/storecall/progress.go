package storecall

import "context"

type progressKey struct{}

// WithProgress returns a context in which a request calls moved for each piece of a body that it sends or receives.
// Sent bytes count when the connection has taken them, which may be long before they arrive. Some drivers never call
// it. A callback that ctx already has is called too. moved may be called concurrently, and must not block.
func WithProgress(ctx context.Context, moved func(bytes int)) context.Context {
	outer := ProgressOf(ctx)
	if outer == nil {
		return context.WithValue(ctx, progressKey{}, moved)
	}
	return context.WithValue(ctx, progressKey{}, func(bytes int) {
		moved(bytes)
		outer(bytes)
	})
}

// ProgressOf returns the callback of [WithProgress], or nil.
func ProgressOf(ctx context.Context) func(bytes int) {
	moved, _ := ctx.Value(progressKey{}).(func(bytes int))
	return moved
}

type newConnectionKey struct{}

// WithNewConnection returns a context in which a request first closes the idle connections to the store. It is for the
// repeat of a request that got no answer: a gateway that has forgotten one idle connection has forgotten the others too.
func WithNewConnection(ctx context.Context) context.Context {
	return context.WithValue(ctx, newConnectionKey{}, true)
}

// NeedsNewConnection reports whether ctx comes from [WithNewConnection].
func NeedsNewConnection(ctx context.Context) bool { return ctx.Value(newConnectionKey{}) != nil }
