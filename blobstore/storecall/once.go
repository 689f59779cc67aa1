package storecall

import "context"

type onceKey struct{}

// WithReadOnce returns a context whose reads are unlikely to be repeated, such as those of a long replay. A driver need
// not cache what they return.
func WithReadOnce(ctx context.Context) context.Context {
	return context.WithValue(ctx, onceKey{}, true)
}

// IsReadOnce reports whether ctx is from [WithReadOnce].
func IsReadOnce(ctx context.Context) bool { return ctx.Value(onceKey{}) != nil }
