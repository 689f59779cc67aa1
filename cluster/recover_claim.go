package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/wpd-io/wpd/cluster/raftstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/segment/checked"
)

// highestIncarnation returns the highest claimed incarnation greater than above, or 0.
func highestIncarnation(ctx context.Context, o Objects, above uint64) (highest uint64, err error) {
	for key, err := range o.List(ctx, fragment.IncarnationsPrefix(), fragment.IncarnationKey(above)) {
		if err != nil {
			return 0, fmt.Errorf("list %s: %w", fragment.IncarnationsPrefix(), err)
		}
		if n, err := fragment.ParseIncarnationKey(key); err == nil {
			highest = max(highest, n)
		}
	}
	return highest, nil
}

// CheckIncarnation returns an *OverError if a later incarnation than this node's has been
// claimed. A writer must call it after it has created a chain's opening, and before it writes
// a fragment. If the check passes, any later recovery will find the chain. An open member
// also fails with the *OverError, so that it commits and confirms nothing more.
func (m *Member) CheckIncarnation(ctx context.Context) error {
	mine := m.Incarnation()
	n, err := highestIncarnation(ctx, m.config.Bucket, mine)
	if err != nil || n == 0 {
		return err
	}
	over := &OverError{Dir: m.config.Dir, Mine: mine, Incarnation: n, Key: fragment.IncarnationKey(n), inBucket: m.config.inBucket()}
	var there checked.IncarnationRecord
	if found, err := readJSON(ctx, m.config.Bucket, over.Key, &there); found && err == nil {
		over.By = there.Identity // for the message only
	}
	if m.registered.Load() {
		m.fail(over)
	}
	return over
}

// checkIncarnation is CheckIncarnation for a member whose metadata may lag. It catches up with
// the leader before it reports a later incarnation.
func (m *Member) checkIncarnation(ctx context.Context) error {
	err := m.CheckIncarnation(ctx)
	if _, over := errors.AsType[*OverError](err); !over {
		return err
	}
	if err := m.Confirm(ctx); err != nil {
		return err
	}
	return m.CheckIncarnation(ctx)
}

// Begin claims the next incarnation and the new node's first boot in the bucket. f is what the
// caller has found so far. Afterwards no old node can write to a new chain, so every chain
// with entries already has its opening in the bucket.
//
// Begin then chooses State again. A collector lists the checkpoints and then looks for a later
// incarnation. So it either stops, or deletes according to a checkpoint that Begin sees.
// Last, it fences the records of a stateless node.
func (r *Recovery) Begin(ctx context.Context, f adopt.Found) error {
	if r.config.DryRun {
		return errors.New("the recovery was opened for a dry run")
	}
	c := Config{Dir: r.config.Dir, Bucket: r.config.Bucket}
	if err := r.checkNothingNewer(f); err != nil {
		return err
	}
	r.target = r.goal(f)
	if !r.config.Stateless {
		mark := recoveryMark{Version: recordVersion, Incarnation: r.target}
		if err := setJSON(r.stores.Stable, keyRecovery, mark); err != nil {
			return err
		}
	}
	if err := createBoot(ctx, c, r.me, r.boot); err != nil {
		return err
	}
	key := fragment.IncarnationKey(r.target)
	err := createJSON(ctx, c.Bucket, key, checked.IncarnationRecord{
		Version: recordVersion, Cluster: r.me.Cluster, Incarnation: r.target, Identity: r.me.Identity, Nonce: r.boot.Nonce,
		Stateless: r.config.Stateless, Conversion: r.config.Convert,
	})
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("another recovery of this cluster has begun at the same moment (%s): let it end, or run this one again: %w", key, err)
	}
	if err != nil {
		return fmt.Errorf("create %s: %w", key, err)
	}
	return raftstore.Guard(func() error {
		if err := r.base.Choose(ctx); err != nil {
			return err
		}
		if err := r.base.FenceRecords(ctx, r.boot.nonce); err != nil {
			return err
		}
		return r.checkConversion(ctx)
	})
}

// highestBoots returns the highest boot number, at least 1, of every node that has written a
// boot object or a probe object, by identity.
func highestBoots(ctx context.Context, o Objects) (map[string]uint64, error) {
	all := make(map[string]uint64)
	for key, err := range o.List(ctx, fragment.NodesPrefix(), "") {
		if err != nil {
			return nil, fmt.Errorf("list %s: %w", fragment.NodesPrefix(), err)
		}
		identity, _, ok := strings.Cut(strings.TrimPrefix(key, fragment.NodesPrefix()), "/")
		if !ok {
			continue
		}
		_, n, _ := fragment.ParseBootKey(key) // 0 for a probe object
		all[identity] = max(all[identity], n, 1)
	}
	return all, nil
}
