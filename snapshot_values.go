package wpd

import (
	"context"
	"errors"
	"io"

	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/contract/largevalue"
)

// Other entries may lie between the chunks of a large value. So a value can begin before a snapshot's
// boundary and end after it. The snapshot does not include that value, and the log must keep its chunks.

// keepFrom returns SnapshotInfo.KeepFrom for a snapshot of an exclusive writer. next must not be beyond the tail,
// so that a value which begins later begins after it. No other writer's unfinished value can still end.
func (w *Writer) keepFrom(ctx context.Context, next LSN) (LSN, error) {
	if next >= w.openedAt {
		return w.values.trimPoint(next), nil
	}
	first, _, err := w.handle.findValuesAcross(ctx, next) // those of earlier writers
	return first, err
}

// keepFrom returns SnapshotInfo.KeepFrom for a program that does not know which values are being appended.
func (l *Log) keepFrom(ctx context.Context, next LSN) (LSN, error) {
	first, unfinished, err := l.findValuesAcross(ctx, next)
	if unfinished {
		return 1, err // a chunk does not tell where its value begins
	}
	return first, err
}

// findValuesAcross reads the log from next on. It returns the lowest LSN at which a value that ends there
// begins, or next if that is lower. unfinished says that a value began before next, and has not ended.
func (l *Log) findValuesAcross(ctx context.Context, next LSN) (first LSN, unfinished bool, _ error) {
	r, err := l.storedReader(ctx, From(next), Linearizable())
	if err != nil {
		return next, false, unlessTrimmed(err)
	}
	defer r.Close()
	first = next
	beganEarlier := make(map[largevalue.ID]bool) // of the values that have not ended
	for {
		e, err := r.Next(ctx)
		switch {
		case errors.Is(err, io.EOF):
			for _, earlier := range beganEarlier {
				unfinished = unfinished || earlier
			}
			return first, unfinished, nil
		case errs.Has[*DataLossError](err):
			return 1, false, nil // a repair may bring back the end of any value
		case err != nil:
			return next, false, unlessTrimmed(err)
		}
		if v, ok := largevalue.Of(e.Headers); ok {
			first = min(first, v.First)
			delete(beganEarlier, v.ID)
		}
		if c, ok := largevalue.ChunkOf(e.Headers); ok {
			if _, seen := beganEarlier[c.ID]; !seen {
				beganEarlier[c.ID] = c.Index > 0
			}
		}
	}
}

// unlessTrimmed leaves a *TrimmedError to the commit, which knows whether a newer snapshot is its cause.
func unlessTrimmed(err error) error {
	if errs.Has[*TrimmedError](err) {
		return nil
	}
	return err
}
