// Package storewrap lets a command see every request to the buckets that it opens. The wrapper travels through the
// context, because a node, a backup and a recovery open their buckets themselves.
//
// Store is always blobstore.Raw, which this package cannot import.
package storewrap

import "context"

type key struct{}

// With returns a context in which a bucket that is opened by its URL sends its requests to the result of wrap.
// That sees whole keys, with the URL's prefix.
func With[Store any](ctx context.Context, wrap func(Store) Store) context.Context {
	return context.WithValue(ctx, key{}, wrap)
}

// Apply returns s inside the wrapper of [With], or s itself if there is none.
func Apply[Store any](ctx context.Context, s Store) Store {
	if wrap, ok := ctx.Value(key{}).(func(Store) Store); ok {
		return wrap(s)
	}
	return s
}
