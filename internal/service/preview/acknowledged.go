package preview

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
)

// acknowledged is retention.Logs with the entries that only journals hold. They will be in the bucket by the next cycle.
type acknowledged struct {
	Router
	local *wal.Service
}

func (a acknowledged) StoredAt(ctx context.Context, log fragment.LogID, lsn fragment.LSN) (fragment.Micros, error) {
	return a.local.StoredAt(ctx, log, lsn)
}

// Rows returns at least one row. from must lie below the log's tail.
func (a acknowledged) Rows(ctx context.Context, log fragment.LogID, from fragment.LSN, most int) ([]fragment.Row, error) {
	rows, err := a.local.Rows(ctx, log, from, most)
	if err != nil || len(rows) > 0 {
		return rows, err
	}
	// No index has the entries yet, so each batch stands for a row.
	stream, err := a.Read(ctx, api.ReadRequest{Log: log, From: api.FromLSN, Value: uint64(from), Uncommitted: true})
	if err != nil {
		return nil, err
	}
	defer stream.Close()
	for len(rows) < most {
		chunk, err := stream.Next(ctx)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		for _, b := range chunk.Batches {
			rows = append(rows, fragment.Row{First: b.From(), Count: uint64(b.To() - b.From()), Length: uint32(b.Len()), TimeMin: b.Time(), TimeMax: b.Time()})
		}
	}
	if len(rows) == 0 {
		return nil, fmt.Errorf("%w: this node does not find LSN %d", api.ErrUnavailable, from)
	}
	return rows, nil
}
