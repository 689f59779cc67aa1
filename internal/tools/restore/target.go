package restore

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/service/cursors"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/retries"
)

// callsAtOnce is how many partitions get a call at a time. Most calls wait for a fragment, which they can share.
const callsAtOnce = 256

// eachPartition calls f for all partitions, several at a time.
func (r *restore) eachPartition(ctx context.Context, f func(ctx context.Context, p int) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(callsAtOnce)
	for p := range r.logs {
		g.Go(func() error { return f(ctx, p) })
	}
	return g.Wait()
}

// targetName returns the name that a partition's log has in the cluster.
func (r *restore) targetName(p int) string {
	if len(r.logs) == 1 {
		return r.As
	}
	return fsm.PartitionName(r.As, p)
}

// findTargets sets r.targets. Unless ids is nil, it checks that those are the logs that the names still stand for.
func (r *restore) findTargets(ctx context.Context, ids []fragment.LogID) error {
	r.targets = make([]*wpd.Log, len(r.logs))
	return r.eachPartition(ctx, func(ctx context.Context, p int) (err error) {
		if r.targets[p], err = r.lookUp(ctx, r.As, p); err != nil {
			return err
		}
		if ids != nil && (p >= len(ids) || ids[p] != r.targets[p].ID()) {
			return r.replaced(p)
		}
		return nil
	})
}

func (r *restore) replaced(p int) error {
	return fmt.Errorf("%s was replaced during its restore: %w", r.targetName(p), api.ErrDeleted)
}

// ErrTrimmed ends a restore whose log has lost its beginning. The log cannot take those entries again.
var ErrTrimmed = errors.New("a trim or retention has removed restored entries")

// checkUntrimmed refuses logs that no longer begin where they do in the backup.
func (r *restore) checkUntrimmed(created importing.Created) error {
	for p, l := range r.logs {
		switch {
		case p >= len(created.Logs) || created.Logs[p] != r.targets[p].ID():
			return r.replaced(p)
		case created.First[p] > l.Start():
			return fmt.Errorf("%w: %s begins at LSN %d, and at LSN %d in the backup", ErrTrimmed, r.targetName(p), created.First[p], l.Start())
		}
	}
	return nil
}

// checkAgain precedes the promotion, because an operator may have released the hold or trimmed a log during the copy.
func (r *restore) checkAgain(ctx context.Context) error {
	if _, err := r.lookUp(ctx, r.As, 0); err != nil { // create would make a deleted log again
		return err
	}
	created, err := r.create(ctx)
	if err != nil || created.Promoted {
		return err
	}
	return r.checkUntrimmed(created)
}

// ownHolds returns the holds that a user has put on a log. Cursors bring their own.
func ownHolds(l *fsm.Log) (holds []api.Hold) {
	for _, h := range l.Holds {
		if h.Name != api.RecoveryHold && !strings.HasPrefix(h.Name, cursors.HoldPrefix) {
			holds = append(holds, h)
		}
	}
	return holds
}

// bringHolds comes first, so that a token which may not set holds is refused before the long part.
func (r *restore) bringHolds(ctx context.Context) error {
	return r.eachPartition(ctx, func(ctx context.Context, p int) error {
		for _, h := range ownHolds(r.logs[p].Log) {
			err := retries.Import.Call(ctx, func() error {
				_, err := r.targets[p].Hold(ctx, h.Name, h.From)
				return err
			})
			if err != nil {
				return fmt.Errorf("set the hold %s of %s: %w", h.Name, r.targetName(p), err)
			}
		}
		return nil
	})
}

// endPause releases the hold that the logs were created with, if Config.NoPause says so.
func (r *restore) endPause(ctx context.Context) error {
	if !r.NoPause || !r.needsHold() {
		return nil
	}
	return r.eachPartition(ctx, func(ctx context.Context, p int) error {
		err := retries.Import.Call(ctx, func() error { return r.targets[p].Release(ctx, api.RecoveryHold) })
		if err != nil && !errors.Is(err, api.ErrNotFound) {
			return fmt.Errorf("resume the retention of %s: %w", r.targetName(p), err)
		}
		return nil
	})
}
