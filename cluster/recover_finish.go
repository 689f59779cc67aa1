package cluster

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/cluster/raftstore"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
)

// Preview reports what Finish would do, and changes nothing.
func (r *Recovery) Preview(ctx context.Context, f adopt.Found) (*adopt.Report, error) {
	_, report, err := r.adopt(ctx, f, true)
	return report, err
}

// Finish adds f to the metadata and writes the result to the data directory. It also writes a
// checkpoint, which is all that a stateless node needs. The caller must have looked for f, and sealed its
// chains, after Begin.
func (r *Recovery) Finish(ctx context.Context, f adopt.Found) (*adopt.Report, error) {
	if goal := r.goal(f); goal != r.target {
		return nil, fmt.Errorf("recover: incarnation %d was started by another recovery while this one prepared incarnation %d: run it again", goal-1, r.target)
	}
	state, report, err := r.adopt(ctx, f, false)
	if err != nil {
		return nil, err
	}
	if r.config.Stateless {
		if err := r.base.WriteStateless(ctx, state); err != nil {
			return nil, fmt.Errorf("recover: %w", err)
		}
		return report, nil
	}
	if _, err := checkpoint.Write(ctx, r.config.Bucket, state); err != nil {
		return nil, fmt.Errorf("recover: %w", err)
	}
	if err := raftstore.Guard(func() error { return r.write(state) }); err != nil {
		return nil, fmt.Errorf("recover: write to data directory %s: %w", r.config.Dir, err)
	}
	return report, nil
}

func (r *Recovery) adopt(ctx context.Context, f adopt.Found, preview bool) (*fsm.State, *adopt.Report, error) {
	boots, err := highestBoots(ctx, r.config.Bucket)
	if err != nil {
		return nil, nil, err
	}
	journalBuckets, err := r.hasJournalBuckets(ctx)
	if err != nil {
		return nil, nil, err
	}
	return adopt.Run(ctx, adopt.Input{
		Damage: r.base.Damage, Unproven: r.base.Unproven, Complete: r.config.Convert, Stateless: r.config.Stateless,
		Bucket: r.config.Bucket, Cluster: r.me.cluster, Found: f, JournalBuckets: journalBuckets,
		Base: r.base.State, BaseName: r.base.Name, BaseReason: r.base.Why, Fresh: r.Fresh(),
		Local: r.local, RaftIndex: r.index, PauseRetention: r.config.PauseRetention,
		Incarnation: r.goal(f), Boots: boots, Positions: r.config.Positions, Transactions: r.config.Transactions, Keys: r.config.Keys, Preview: preview,
		Node: fsm.Node{Identity: r.me.Identity, Name: r.me.Name, Boot: r.boot.Number, Nonce: r.boot.nonce, Feature: fsm.FeatureLevel},
	})
}

// hasJournalBuckets reports whether a stateless result gets journal buckets, or has had some.
func (r *Recovery) hasJournalBuckets(ctx context.Context) (bool, error) {
	s := r.base.State
	if r.config.JournalBuckets || !r.config.Stateless || !adopt.WantsJournals(s) {
		return r.config.JournalBuckets, nil
	}
	claim, err := r.claimOf(ctx, s.Cluster().Incarnation)
	if err != nil && !errs.Has[*BucketError](err) { // a damaged claim must not stop a recovery
		return false, err
	}
	if claim.Stateless { // it cannot have got durability journal in another way
		return true, nil
	}
	return adopt.LastJournalsWereBuckets(ctx, r.config.Bucket, s)
}

// goal returns the incarnation to claim: one above the highest that the bucket or any metadata
// mentions. After Begin that is the claimed one, unless another recovery has overtaken this
// one.
func (r *Recovery) goal(f adopt.Found) uint64 {
	n := max(r.begun, r.base.State.Cluster().Incarnation)
	if r.local != nil {
		n = max(n, r.local.Cluster().Incarnation)
	}
	for _, c := range f.Chains {
		n = max(n, c.Highest)
	}
	return max(r.target, n+1)
}
