package restore

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/wal/largevalue"
	"github.com/wpd-io/wpd/wal/retries"
)

// bringValueSpans tells the restored logs where their large values lie, so that no trim cuts through one.
func (r *restore) bringValueSpans(ctx context.Context) error {
	for p, l := range r.logs {
		if len(l.ValueSpans) == 0 {
			continue
		}
		err := retries.Import.Call(ctx, func() error { return r.bringValueSpansOf(ctx, p) })
		if err != nil {
			return fmt.Errorf("protect the large values of %s from trims: %w", r.targetName(p), err)
		}
	}
	return nil
}

func (r *restore) bringValueSpansOf(ctx context.Context, p int) error {
	spans := r.Client.Service()
	target := r.targets[p]
	tail, err := target.Tail(ctx, wpd.Linearizable())
	if err != nil {
		return err
	}
	for _, x := range r.logs[p].SpansBefore(tail) {
		span := largevalue.Span{Log: target.ID(), Value: x.Value, First: x.First, Last: x.Last, Open: x.Open()}
		if err := spans.SetValueSpan(ctx, span); err != nil {
			return err
		}
	}
	return nil
}
