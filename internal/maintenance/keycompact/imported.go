package keycompact

import (
	"context"
	"io"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/base"
)

// The uncleaned part of an imported log has sparse batches, and its gaps can be longer than any memory has bits.

// entriesStart returns the LSN from which on a run numbers the uncleaned part. For an imported log it is that of the
// first entry before end. So it is after a loss, which may have skipped as many LSNs.
func (v *visit) entriesStart(ctx context.Context, end fragment.LSN) (fragment.LSN, error) {
	start := v.log.First
	if v.log.Import == nil && len(v.losses.accepted) == 0 {
		return start, nil
	}
	err := v.eachLSN(ctx, v.log.First, end, func(lsn fragment.LSN) bool {
		start = lsn
		return false
	})
	return start, err
}

// importedEnd is entriesEnd for a log whose batches may end with LSNs that have no entry.
func (v *visit) importedEnd(ctx context.Context, end fragment.LSN) (fragment.LSN, error) {
	first := max(v.log.First, v.blank)
	for to, step := end, fragment.LSN(2); to > first; step = 4 * min(step, 1<<61) {
		from := to - min(step, to-first)
		var last fragment.LSN
		err := v.eachLSN(ctx, from, to, func(lsn fragment.LSN) bool {
			last = lsn
			return true
		})
		if err != nil || last != 0 {
			return last + 1, err
		}
		to = from
	}
	v.blank = max(v.blank, end)
	return v.log.First, nil
}

// eachLSN calls f with the LSNs of the committed entries in [from, to), until it returns false.
func (v *visit) eachLSN(ctx context.Context, from, to fragment.LSN, f func(fragment.LSN) bool) error {
	if from >= to {
		return nil
	}
	stream, err := v.read(ctx, from, to)
	if err != nil {
		return err
	}
	defer stream.Close()
	for more := true; more; {
		chunk, err := stream.Next(ctx)
		if err == io.EOF {
			return nil
		}
		if err := v.passLoss(ctx, err); err != nil {
			return err
		}
		for _, b := range chunk.Batches {
			err := base.Walk(ctx, b, func(lsn fragment.LSN, _ fragment.Micros, _ fragment.Entry) bool {
				more = more && (lsn < chunk.From || lsn >= chunk.To || f(lsn))
				return more
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}
