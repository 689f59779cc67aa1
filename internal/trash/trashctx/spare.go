package trashctx

import "context"

type spareKey struct{}

// Spare makes a cycle of collection, or its forecast, leave the items of the trash that are within the window.
// It works through a dialled client too.
func Spare(ctx context.Context) context.Context { return context.WithValue(ctx, spareKey{}, true) }

// SpareIf is Spare if spare is set.
func SpareIf(ctx context.Context, spare bool) context.Context {
	if spare {
		return Spare(ctx)
	}
	return ctx
}

// Spared reports whether the context is from Spare.
func Spared(ctx context.Context) bool { return ctx.Value(spareKey{}) != nil }
