package filter

import (
	"context"
	"errors"
	"io"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/contract/largevalue"
	"github.com/wpd-io/wpd/wal/api"
)

// OpenValues is Open for a reader to which the chunks of large values are no entries, also without an expression.
// They count neither for its limit nor for api.FromLast.
func OpenValues(ctx context.Context, logs Logs, r api.FilterRequest) (*Scan, error) {
	if r.From == api.FromLast && r.Value > 0 {
		start, err := largevalue.Last(r.Value, func(n uint64, visit func(fragment.LSN, []fragment.Header)) error {
			last := api.ReadRequest{Log: r.Log, From: api.FromLast, Value: n, Limit: n, Level: r.Level, Memory: r.Memory}
			return visitHeaders(ctx, logs, last, visit)
		})
		if err != nil {
			return nil, err
		}
		if start != 0 {
			r.From = api.FromLSN
			r.Value = uint64(start)
		}
	}
	return open(ctx, logs, r, true)
}

// visitHeaders passes over losses, which the read that follows reports.
func visitHeaders(ctx context.Context, logs Logs, r api.ReadRequest, visit func(fragment.LSN, []fragment.Header)) error {
	scan, err := Open(ctx, logs, api.FilterRequest{ReadRequest: r})
	if err != nil {
		return err
	}
	defer scan.Release()
	for {
		page, err := scan.Next(ctx)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil && !errs.Has[*api.DataLossError](err) {
			return err
		}
		for _, m := range page.Matches {
			visit(m.LSN, m.Headers)
		}
	}
}
