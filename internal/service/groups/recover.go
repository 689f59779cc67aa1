package groups

import (
	"context"
	"math"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/internal/service/shardlog"
)

// LSN returns the LSN of the record that the group reads next; 0 for a negative offset, which
// clients take for none.
func (o Offset) LSN() fragment.LSN {
	if o.Next < 0 {
		return 0
	}
	return fragment.LSN(o.Next) + 1
}

// nextEpoch returns the generation or member epoch that follows. It wraps around to 1, because clients take
// a negative number for none.
func nextEpoch(epoch int32) int32 { return epoch%math.MaxInt32 + 1 }

// SetBack implements shardlog.Table. It removes all members, because even one that has not
// committed may have read beyond what was kept. That also restarts all retention, so
// the groups and offsets of an old backup do not expire at once.
func (t *table) SetBack(limit shardlog.Limit) error {
	for name, g := range t.groups {
		t.setGeneration(name, g.generation.emptied())
		for log, o := range g.offsets {
			lsn, err := limit(name, log, o.LSN())
			if err != nil {
				return err
			}
			if lsn < o.LSN() {
				o.Next = int64(lsn) - 1
				if o.Epoch != epochMirrored {
					o.Epoch = 0
				}
			}
			o.Time = g.used
			t.setOffset(name, log, o)
		}
	}
	return t.setBackPending(limit)
}

// Stored is the positions.Lister of groups.
func Stored(ctx context.Context, logs positions.Offline) (all []positions.Position, _ error) {
	err := shardlog.Stored(ctx, logs, noun, newTable, func(t *table) {
		for _, p := range t.pending {
			for _, o := range p.offsets {
				all = append(all, positions.Position{Kind: noun, Name: o.group, Log: o.Log, Pending: p.OpenTxn})
			}
		}
		for name, g := range t.groups {
			for log, o := range g.offsets {
				all = append(all, positions.Position{Kind: noun, Name: name, Log: log, LSN: o.LSN(), Committed: o.Time})
			}
		}
	})
	return all, err
}
