package trashctx

import "context"

type spareKey struct{}

// Spare makes a cycle of collection, or its forecast, leave the items of the trash that are within the window.
// It works through a dialled client too.
func Spare(ctx context.Context) context.Context { return SpareAfter(ctx, 0) }

// SpareAfter is Spare, but a cycle first purges the items up to an id. Those that came later have higher ids.
// A forecast ignores the id.
func SpareAfter(ctx context.Context, id uint64) context.Context {
	return context.WithValue(ctx, spareKey{}, id)
}

// PurgesThrough returns the id of SpareAfter, or 0.
func PurgesThrough(ctx context.Context) uint64 {
	id, _ := ctx.Value(spareKey{}).(uint64)
	return id
}

// SpareIf is Spare if spare is set.
func SpareIf(ctx context.Context, spare bool) context.Context {
	if spare {
		return Spare(ctx)
	}
	return ctx
}

// Spared reports whether the context is from Spare.
func Spared(ctx context.Context) bool { return ctx.Value(spareKey{}) != nil }
