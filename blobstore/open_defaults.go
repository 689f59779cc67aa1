package blobstore

import (
	"context"
	"log/slog"
)

// OpenDefaults is what a command wants for each bucket that is opened by its URL. It travels in the command's context,
// because a node, a backup and a recovery open their buckets themselves.
type OpenDefaults struct {
	// Logger takes the place of a nil [Options.Logger].
	Logger *slog.Logger
	// Wrap, unless nil, returns the store that gets the bucket's requests. That sees whole keys, with the URL's prefix.
	Wrap func(Raw) Raw
}

type openDefaultsKey struct{}

// WithOpenDefaults returns a context in which d replaces the defaults that ctx has.
func WithOpenDefaults(ctx context.Context, d OpenDefaults) context.Context {
	return context.WithValue(ctx, openDefaultsKey{}, d)
}

// OpenDefaultsOf returns what [WithOpenDefaults] was given, or the zero value.
func OpenDefaultsOf(ctx context.Context) OpenDefaults {
	d, _ := ctx.Value(openDefaultsKey{}).(OpenDefaults)
	return d
}
