package storecall

import "context"

type wrapperKey struct{}

// WithWrapper returns a context in which a bucket that is opened by its URL sends its requests to the result of wrap.
// That sees whole keys, with the URL's prefix. Store is always blobstore.Raw, which this package cannot import.
func WithWrapper[Store any](ctx context.Context, wrap func(Store) Store) context.Context {
	return context.WithValue(ctx, wrapperKey{}, wrap)
}

// Wrap returns s inside the wrapper of [WithWrapper], or s itself if there is none.
func Wrap[Store any](ctx context.Context, s Store) Store {
	if wrap, ok := ctx.Value(wrapperKey{}).(func(Store) Store); ok {
		return wrap(s)
	}
	return s
}
