package groups

import (
	"context"

	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/wal/txn"
)

// BackedUp calls each with the offsets that the groups of a backup have committed. decisions has the last decision of each
// producer of transactions. It settles the offsets that are pending, as it would after a recovery.
func BackedUp(ctx context.Context, logs positions.Offline, decisions map[int64]txn.Decision, each func(group string, o Offset)) error {
	return shardlog.Stored(ctx, logs, noun, newTable, func(t *table) {
		for producer := range t.pending {
			t.end(decisions[producer])
		}
		for name, g := range t.groups {
			for _, o := range g.offsets {
				each(name, o)
			}
		}
	})
}
