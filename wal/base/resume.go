package base

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
)

// ResumeAt is AtTime for a reader that may hold the values from before t. Removed entries have no time,
// so t can lie anywhere in a gap. ResumeAt chooses an LSN in that gap from which the reader is warned of
// the expired tombstones that it may need. The same entries follow.
func (b *Base) ResumeAt(ctx context.Context, t fragment.Micros) (fragment.LSN, error) {
	lowest := max(b.Start, 2) // a reader at LSN 1 holds no values
	lsn, err := b.AtTime(ctx, t)
	if err != nil || b.Dropped < lowest || t > b.Time {
		return lsn, err
	}
	passed, err := b.PassDropped(ctx, t)
	if err != nil || passed != 0 {
		return max(lsn, passed), err
	}
	lsn = max(lsn, b.Start)
	warned := min(max(lsn, lowest), b.Dropped)
	empty, err := b.isGap(ctx, min(lsn, warned), max(lsn, warned))
	if err != nil || !empty {
		return lsn, err
	}
	return warned, nil
}

// PassDropped returns the LSN after the last dropped tombstone if that was appended before t, and else 0.
func (b *Base) PassDropped(ctx context.Context, t fragment.Micros) (fragment.LSN, error) {
	if b.Dropped < b.Start {
		return 0, nil
	}
	d, err := b.ReadDirectory(ctx)
	if err != nil || t <= d.DroppedBy(&b.Base) {
		return 0, err
	}
	return b.Dropped + 1, nil
}

// isGap reports whether all LSNs of [from, to) are known to be removed.
func (b *Base) isGap(ctx context.Context, from, to fragment.LSN) (bool, error) {
	if from == to {
		return true, nil
	}
	r, err := b.Read(ctx, b.Log, from)
	if err != nil {
		return false, err
	}
	defer r.Close()
	for from < to {
		block, err := r.Block(ctx, from)
		if errs.Has[*api.DataLossError](err) {
			return false, nil
		} else if err != nil {
			return false, err
		}
		block, err = Clip(ctx, block, from, api.ReadRequest{Log: b.Log, To: to, Limit: 1})
		if err != nil || block.Count() > 0 {
			return false, err
		}
		from = block.To()
	}
	return true, nil
}
