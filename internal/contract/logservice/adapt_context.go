package logservice

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
)

// Another program may put its own implementation of a released interface between a client or server and this module's
// implementation. A request's options must get through that, or a trim could not be undone and a cycle would purge other
// items than it was asked to. So the adapter puts them into the context, and each released method of this module makes a request of
// them again, with TrimFrom or one of its like. No other code reads them there.

type (
	optionsKey struct{}
	options    struct {
		keep  bool
		owner string
	}
)

func (o options) into(ctx context.Context) context.Context {
	return context.WithValue(ctx, optionsKey{}, o)
}

func optionsFrom(ctx context.Context) options {
	o, _ := ctx.Value(optionsKey{}).(options)
	return o
}

// TrimFrom returns the request of a call of api.Service.Trim.
func TrimFrom(ctx context.Context, log fragment.LogID, before fragment.LSN) Trim {
	return Trim{Log: log, Before: before, Keep: optionsFrom(ctx).keep}
}

// TrimByTimeFrom returns the request of a call of api.Retention.TrimBefore.
func TrimByTimeFrom(ctx context.Context, log fragment.LogID, before fragment.Micros) TrimByTime {
	return TrimByTime{Log: log, Before: before, Keep: optionsFrom(ctx).keep}
}

// DeleteFrom returns the request of a call of api.Service.Delete or api.Eraser.Erase.
func DeleteFrom(ctx context.Context, log fragment.LogID) Delete {
	return Delete{Log: log, Owner: optionsFrom(ctx).owner}
}
