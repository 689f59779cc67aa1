package console

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// sizesAgeMax is how old the order of a list may be that is sorted by what the metadata lack.
const sizesAgeMax = 5 * time.Second

// logSize is what only a log's indexes tell.
type logSize struct{ entries, bytes, lastAppend int64 }

// sortKeys give the number that a column sorts by. Logs with the same number stay in the order of their names.
var sortKeys = map[string]func(*fsm.Log, logSize) int64{
	"created":  func(l *fsm.Log, _ logSize) int64 { return int64(l.Created) },
	"entries":  func(_ *fsm.Log, s logSize) int64 { return s.entries },
	"size":     func(_ *fsm.Log, s logSize) int64 { return s.bytes },
	"appended": func(_ *fsm.Log, s logSize) int64 { return s.lastAppend },
}

// sortLogs sorts logs that are in the order of their names. by is a column, with "-" before it
// for descending order.
func (c *console) sortLogs(ctx context.Context, logs []*fsm.Log, grouped partitions, by string) (err error) {
	column, descending := strings.CutPrefix(cmp.Or(by, "name"), "-")
	key := sortKeys[column]
	var sizes map[fragment.LogID]logSize
	switch {
	case column == "name":
		if descending {
			slices.Reverse(logs)
		}
		return nil
	case key == nil:
		return fmt.Errorf("%w: sort is %.40q; want name or one of %s, with - before it for descending order", api.ErrInvalid, by, slices.Sorted(maps.Keys(sortKeys)))
	case column != "created":
		if sizes, err = c.sizes.get(ctx, sizesAgeMax, c.loadSizes); err != nil {
			return fmt.Errorf("only names and creation times can be sorted now, because some log does not answer: %w", err)
		}
	}
	sizes = grouped.sum(sizes)
	slices.SortStableFunc(logs, func(a, b *fsm.Log) int {
		if descending {
			a, b = b, a
		}
		return cmp.Compare(key(a, sizes[a.ID]), key(b, sizes[b.ID]))
	})
	return nil
}

func (c *console) loadSizes(ctx context.Context) (map[fragment.LogID]logSize, error) {
	sizes := make(map[fragment.LogID]logSize)
	for after := ""; ; {
		page, err := c.Node.List(ctx, logservice.Listing{After: after, AllowStale: true})
		if err != nil || len(page) == 0 {
			return sizes, err
		}
		for _, l := range page {
			sizes[l.ID], after = logSize{int64(jsonlines.EntryCount(l)), int64(l.Bytes + l.Fork.SharedBytes), max(l.LastAppend.UnixMicro(), 0)}, l.Name
		}
	}
}
