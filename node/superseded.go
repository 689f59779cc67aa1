package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// recoveryCheckEvery leaves 2 s for the requests, of the 5 s in which a superseded node stops.
	recoveryCheckEvery   = 3 * time.Second
	recoveryCheckTimeout = 10 * time.Second
	// statelessRecoveryCheckEvery is long, because a recovery fences a stateless node. It cannot
	// do so only if damage hides the end of the node's records.
	statelessRecoveryCheckEvery = 30 * time.Second
)

// watchForRecovery returns the job that makes the member fail when a recovery has claimed the next
// incarnation. Only the bucket tells: the recovery may be unable to reach this node, or to overtake its
// writes with a seal. Its reads are the only requests of an idle node, so it reports their outcomes to outages.
func watchForRecovery(store *blobstore.Bucket, m *cluster.Member, every time.Duration, outages *health.Outage, logger *slog.Logger) jobs.Job {
	failing := false
	return confirmationJob(m, jobs.Every(every), func(ctx context.Context) {
		began := time.Now()
		err := checkForRecovery(ctx, store, m)
		if ctx.Err() != nil || m.Err() != nil {
			return
		}
		outages.Observe(began, err, store.CreateFailure())
		if err != nil && !failing {
			logger.Warn("this node cannot check whether its bucket was recovered elsewhere", "err", err)
		}
		failing = err != nil
	})
}

// confirmationJob returns a job that ends once the member has failed.
func confirmationJob(m *cluster.Member, wait func(context.Context) error, round func(context.Context)) jobs.Job {
	waitUnlessFailed := func(ctx context.Context) error {
		if err := wait(ctx); err != nil {
			return err
		}
		return m.Err()
	}
	return jobs.Job{Name: jobs.Confirmation, Wait: waitUnlessFailed, Round: round}
}

// checkForRecovery is Member.CheckIncarnation for the price of a read, a tenth of that of a listing.
func checkForRecovery(ctx context.Context, store *blobstore.Bucket, m *cluster.Member) error {
	ctx, cancel := context.WithTimeout(ctx, recoveryCheckTimeout)
	defer cancel()
	_, _, err := store.ReadRange(ctx, fragment.IncarnationKey(m.Incarnation()+1), 0, 1)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return m.CheckIncarnation(ctx)
}

// superseded returns the error of all calls once a recovery or a newer instance has superseded the member, and
// nil before. It matches ErrClosed, so that the node's own Writers and Readers do not retry.
func superseded(m *cluster.Member) error {
	cause := supersededBy(m)
	if cause == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", api.ErrClosed, cause)
}

// supersededBy returns ErrSuperseded, a *cluster.OverError, or nil.
func supersededBy(m *cluster.Member) error {
	if errors.Is(m.Err(), ErrSuperseded) {
		return ErrSuperseded
	}
	if over, ok := errors.AsType[*cluster.OverError](m.Err()); ok {
		return over
	}
	return nil
}
