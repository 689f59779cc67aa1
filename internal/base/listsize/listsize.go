// Package listsize passes the sizes that a store's listing has to its caller. They travel through
// the context, because the released interfaces of stores yield only keys.
package listsize

import "context"

type key struct{}

// With returns a context in which a listing calls tell for an object before it yields the key.
// A store may leave out any object, so the caller needs another way to learn a size.
func With(ctx context.Context, tell func(key string, size int64)) context.Context {
	return context.WithValue(ctx, key{}, tell)
}

// Of returns the function of [With]; nil if the caller wants no sizes.
func Of(ctx context.Context) func(key string, size int64) {
	tell, _ := ctx.Value(key{}).(func(string, int64))
	return tell
}

// Tell reports a size, if the caller wants it. 0 stands for a listing without sizes.
func Tell(ctx context.Context, key string, size int64) {
	if tell := Of(ctx); tell != nil && size > 0 {
		tell(key, size)
	}
}
