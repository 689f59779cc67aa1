package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
)

// confirmPatience bounds a question to the metadata whether this node is still
// what it was.
const confirmPatience = 2 * time.Second

// Ready returns nil if the node can append and read now. Otherwise it returns one error for each reason, joined. It
// may send a request to the store, at most once every few seconds. While the cluster writes logs to journals, an
// outage of the bucket does not make the node unready; Status reports the outage. A node that the cluster has found
// sick is not ready until it passes its checks. A read-only instance is ready while it can follow the bucket.
func (n *Node) Ready(ctx context.Context) error {
	if n.isDraining() {
		return fmt.Errorf("draining: the node is about to stop: %w", api.ErrClosed)
	}
	logs := n.router.Local()
	if logs == nil {
		return fmt.Errorf("%w: %s", api.ErrUnavailable, n.router.Starting())
	}
	return n.kind.ready(ctx, logs)
}

// readyToWrite is Ready for a node that writes, once its logs are open.
func (n *Node) readyToWrite(ctx context.Context, logs *wal.Service) error {
	// An outage of the bucket usually hits all nodes. If all were unready, a load balancer would cut the clients
	// off from the journal logs, which every node can still serve or forward.
	needsBucket := !n.servesJournalLogs()
	if n.cfg.Stateless && !needsBucket {
		needsBucket = logs.JournalStatus().Logs == 0 // without the bucket, the metadata do not learn that a chain has ended
	}
	var errs []error
	if v, sick := cluster.Verdicts(n.member)[n.member.Identity()]; sick && !v.Probation {
		errs = append(errs, fmt.Errorf("%w: the cluster gives this node no logs: %w", api.ErrUnavailable, &health.SickError{Verdict: v}))
	}
	if err := logs.Ready(); err != nil && (needsBucket || !n.waitsForBucket(err)) {
		errs = append(errs, fmt.Errorf("appends: %w", err))
	}
	ctx, cancel := context.WithTimeout(ctx, confirmPatience)
	defer cancel()
	confirm := n.member.Confirm
	if n.cfg.Stateless && !needsBucket {
		// A confirmation needs the bucket. The look for a successor asks for one anyway, and fails the member if it finds one.
		confirm = func(context.Context) error { return n.member.Err() }
	}
	err := confirm(ctx)
	switch stalled := cluster.Stalled(n.member); {
	case err != nil && stalled != nil: // the node then loses sight of a leader that the others have
		errs = append(errs, fmt.Errorf("metadata: %w: %v", api.ErrUnavailable, stalled))
	case err != nil && n.peers != nil && n.member.Leader() == "":
		errs = append(errs, fmt.Errorf("metadata: there is no leader, or this node reaches no majority of the voters: %w", err))
	case err != nil:
		errs = append(errs, fmt.Errorf("metadata: %w", err))
	case n.awaitsVote():
		errs = append(errs, fmt.Errorf("%w: the cluster lacks a voter, and this node is about to become one", api.ErrUnavailable))
	}
	if err := checkOtherWriter(ctx, n); err != nil {
		errs = append(errs, fmt.Errorf("appends: %w", err))
	}
	if n.peers != nil {
		if err := n.reach.Check(); err != nil {
			errs = append(errs, fmt.Errorf("%w: %v", api.ErrUnavailable, err))
		}
	}
	var unreachable error
	if needsBucket {
		unreachable = n.check.run(checkPatience, n.checkStore)
	}
	if unreachable != nil {
		errs = append(errs, fmt.Errorf("bucket: %w", unreachable))
	} else if err := n.reserve.Full(); err != nil {
		errs = append(errs, fmt.Errorf("%w: %v", api.ErrUnavailable, err))
	}
	return errors.Join(errs...)
}

// waitsForBucket reports whether err says that appends are stalled or have no chain, and the bucket is failing.
func (n *Node) waitsForBucket(err error) bool {
	if !errors.Is(err, health.ErrAppendsStalled) && !errors.Is(err, health.ErrNoChain) {
		return false
	}
	read := func(ctx context.Context) error { return readClusterByte(ctx, n.store) }
	return n.store.CreateFailure() != nil || n.stallCheck.run(stallPatience, read) != nil
}

// servesJournalLogs reports whether any node of the cluster has a log on an open journal chain.
func (n *Node) servesJournalLogs() (found bool) {
	n.member.View(func(s *fsm.State) {
		for c := range s.Unsealed() {
			if c.Kind != fsm.KindJournal || c.State != fsm.ChainOpen {
				continue
			}
			for range s.LogsOn(c.Epoch) {
				found = true
				return
			}
		}
	})
	return found
}

// awaitsVote reports whether this node is to fill the place of a lost voter. Until it has, an
// operator who took it for ready and went on to the next node would lose the majority.
func (n *Node) awaitsVote() bool {
	voters := 0
	for _, x := range n.member.Members() {
		if x.Role != cluster.RoleVoter {
			continue
		}
		if x.Identity == n.member.Identity() {
			return false
		}
		voters++
	}
	c := &n.cfg.Cluster
	five := c.Voters == 5 || c.Voters == 0 && c.Expect > 3
	return (voters == 2 || voters == 4 && five) && !n.drained.Load()
}

// readClusterByte reads a byte of an object that must be there.
func readClusterByte(ctx context.Context, store *blobstore.Bucket) error {
	_, _, err := store.ReadRange(ctx, clusterKey, 0, 1)
	return err
}

// checkStore checks that the store answers. It also stops a node that a recovery has superseded.
func (n *Node) checkStore(ctx context.Context) error {
	if err := readClusterByte(ctx, n.store); err != nil {
		return err
	}
	return checkForRecovery(ctx, n.store, n.member)
}

// storeCheck finds out whether the store answers. It caches the result, so that frequent
// readiness probes cost few requests.
type storeCheck struct {
	// calls admits one caller at a time, and so guards the other fields. A mutex that is held during a request would stop
	// the fake time of tests.
	calls singleflight.Group
	at    time.Time
	err   error
}

const (
	checkEvery    = 5 * time.Second
	checkPatience = 3 * time.Second
	// stallPatience is how long the store has to show that stalled appends are not its fault. The node is ready if it
	// does not answer, and must say so before a load balancer's probe times out.
	stallPatience = time.Second
)

// run calls check, unless its last result is recent.
func (c *storeCheck) run(patience time.Duration, check func(context.Context) error) error {
	_, err, _ := c.calls.Do("", func() (any, error) {
		if !c.at.IsZero() && time.Since(c.at) < checkEvery {
			return nil, c.err
		}
		// The check does not use the caller's context, because other callers share its result.
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		c.err = check(ctx)
		c.at = time.Now()
		return nil, c.err
	})
	return err
}
