package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/largevalue"
	"github.com/wpd-io/wpd/wal/retries"
)

// bringSnapshots saves the snapshots that the logs lack, one at a time and the oldest first.
func (r *restore) bringSnapshots(ctx context.Context) error {
	for p, l := range r.logs {
		for i, x := range l.Snapshots {
			if i+1 < len(l.Snapshots) && l.Snapshots[i+1].Next == x.Next {
				continue // a pin has kept it beside its replacement, whose metadata may differ
			}
			err := retries.Import.Call(ctx, func() error { return r.bringSnapshot(ctx, p, x) })
			lost, isLost := errors.AsType[*api.DataLossError](err)
			switch {
			case isLost && r.SkipLost:
				r.skip(Loss{Range: Range{Log: r.targetName(p), First: 1, End: x.Next}, Snapshot: true, Object: lost.Object, Reason: lost.Err.Error()})
			case err != nil:
				return fmt.Errorf("restore the snapshot of %s before LSN %d: %w", l.Name, x.Next, err)
			}
		}
	}
	return nil
}

func (r *restore) bringSnapshot(ctx context.Context, p int, x fsm.LogSnapshot) error {
	have, err := r.targets[p].Snapshots(ctx)
	if err != nil || slices.ContainsFunc(have, func(s wpd.SnapshotInfo) bool { return s.Next >= x.Next }) {
		return err
	}
	next, stop := iter.Pull2(r.run.Entries(ctx, x.Data, 1, fragment.LSN(x.Chunks)+1))
	defer stop()
	data := largevalue.NewChunkReader(largevalue.Sum{Bytes: int64(x.Bytes), Chunks: x.Chunks, CRC: x.Checksum}, func() ([]byte, error) {
		e, err, more := next()
		if !more {
			err = io.EOF
		}
		return e.Data, err
	})
	keep := min(len(r.logs[p].Snapshots), api.SnapshotsMax) // pins can make them more
	_, err = r.targets[p].SaveSnapshot(ctx, wpd.Before(x.Next), data, wpd.SnapshotOptions{Keep: keep, Metadata: x.Metadata})
	switch {
	case errs.Has[*api.StaleError](err): // another restore is ahead
		return nil
	case errs.Has[*largevalue.MismatchError](err):
		return &api.DataLossError{Log: x.Data, From: 1, To: fragment.LSN(x.Chunks) + 1, Object: fmt.Sprintf("(log %d, the snapshot)", x.Data), Err: err}
	}
	return err
}
