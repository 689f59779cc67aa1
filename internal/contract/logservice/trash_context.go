package logservice

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// Another program may put its own implementation of a released interface between a client or server and this module's
// implementation. A request's options must get through that, or a trim could not be undone and a cycle would empty the
// trash. So the adapters here put them into the context, and each released method of this module makes a request of
// them again, with TrimFrom or one of its like. No other code reads them there.

type (
	optionsKey struct{}
	options    struct {
		keep  bool
		owner string
		cycle Cycle
	}
)

func (o options) into(ctx context.Context) context.Context {
	return context.WithValue(ctx, optionsKey{}, o)
}

func optionsFrom(ctx context.Context) options {
	o, _ := ctx.Value(optionsKey{}).(options)
	return o
}

// WithCycle returns the context in which the methods of an api.Collector serve r. It is for wpd.KeepTrash.
func WithCycle(ctx context.Context, r Cycle) context.Context { return options{cycle: r}.into(ctx) }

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

// CycleFrom returns the request of a call of api.Collector.
func CycleFrom(ctx context.Context) Cycle { return optionsFrom(ctx).cycle }

// Dialled returns the calls of a Service of package rpc/client, which sets it, and nil for any other value.
// They are no methods of that type: a type that embeds it would inherit them, and its own Trim would be bypassed.
var Dialled = func(any) Remote { return nil }

// Remote is the calls that a dialled client sends.
type Remote interface {
	Removals
	Collector
}

// LogsOf returns the Removals of any service.
func LogsOf(s api.Service) Removals {
	if own, ok := s.(Removals); ok {
		return own
	}
	if remote := Dialled(s); remote != nil {
		return remote
	}
	return releasedLogs{s}
}

// EraserOf returns the Eraser of any api.Eraser.
func EraserOf(e api.Eraser) Eraser {
	if own, ok := e.(Eraser); ok {
		return own
	}
	return releasedEraser{e}
}

// CollectorOf returns the Collector of any api.Collector.
func CollectorOf(c api.Collector) Collector {
	if own, ok := c.(Collector); ok {
		return own
	}
	if remote := Dialled(c); remote != nil {
		return remote
	}
	return releasedCollector{c}
}

type releasedLogs struct{ service api.Service }

func (l releasedLogs) TrimLog(ctx context.Context, r Trim) error {
	return l.service.Trim(options{keep: r.Keep}.into(ctx), r.Log, r.Before)
}

func (l releasedLogs) TrimLogByTime(ctx context.Context, r TrimByTime) (fragment.LSN, error) {
	retention, ok := l.service.(api.Retention)
	if !ok {
		return 0, fmt.Errorf("%w: the service %T does not implement api.Retention", api.ErrInvalid, l.service)
	}
	return retention.TrimBefore(options{keep: r.Keep}.into(ctx), r.Log, r.Before)
}

func (l releasedLogs) DeleteLog(ctx context.Context, r Delete) error {
	return l.service.Delete(options{owner: r.Owner}.into(ctx), r.Log)
}

type releasedEraser struct{ eraser api.Eraser }

func (e releasedEraser) EraseLog(ctx context.Context, r Delete) error {
	return e.eraser.Erase(options{owner: r.Owner}.into(ctx), r.Log)
}

type releasedCollector struct{ collector api.Collector }

func (c releasedCollector) RunCycle(ctx context.Context, r Cycle) (api.GCReport, error) {
	return c.collector.RunGC(WithCycle(ctx, r))
}

func (c releasedCollector) StartCycle(ctx context.Context, r Cycle) error {
	return c.collector.StartGC(WithCycle(ctx, r))
}

func (c releasedCollector) PlanCycle(ctx context.Context, r Cycle, each func(api.Garbage) error) (api.GCPlan, error) {
	return c.collector.PlanGC(WithCycle(ctx, r), each)
}
