package storecall

import "context"

type sizesKey struct{}

// WithSizes returns a context in which a listing calls tell for an object before it yields the key.
// A store may leave out any object, so the caller needs another way to learn a size.
func WithSizes(ctx context.Context, tell func(key string, size int64)) context.Context {
	return context.WithValue(ctx, sizesKey{}, tell)
}

// SizesOf returns the function of [WithSizes]; nil if the caller wants no sizes.
func SizesOf(ctx context.Context) func(key string, size int64) {
	tell, _ := ctx.Value(sizesKey{}).(func(string, int64))
	return tell
}

// TellSize reports a size, if the caller wants it. 0 stands for a listing without sizes.
func TellSize(ctx context.Context, key string, size int64) {
	if tell := SizesOf(ctx); tell != nil && size > 0 {
		tell(key, size)
	}
}
