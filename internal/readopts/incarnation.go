package readopts

import "context"

type incarnationKey struct{}

// WithIncarnation is for a read that opens one wpd.Reader after another. Each keeps the cluster's
// incarnation in *at, and the next has its start checked against it, as a stream that resumes does.
// So a restore from a backup between two readers is noticed.
func WithIncarnation(ctx context.Context, at *uint64) context.Context {
	return context.WithValue(ctx, incarnationKey{}, at)
}

// Incarnation returns the pointer of WithIncarnation, or nil.
func Incarnation(ctx context.Context) *uint64 {
	at, _ := ctx.Value(incarnationKey{}).(*uint64)
	return at
}
