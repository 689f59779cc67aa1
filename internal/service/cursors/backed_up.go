package cursors

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/wal/api"
)

// BackedUp calls each with the cursors of a backup. They have only Name, Next and Hold.
func BackedUp(ctx context.Context, logs positions.Offline, each func(fragment.LogID, api.Cursor)) error {
	return shardlog.Stored(ctx, logs, noun, newTable, func(t *table) {
		for log, names := range t.logs {
			for _, r := range names {
				each(log, api.Cursor{Name: r.name, Next: r.next, Hold: r.hold})
			}
		}
	})
}
