package cluster

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/cluster/internal/adopt"
	"github.com/wpd-io/wpd/cluster/internal/raftstore"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/checkpoint"
)

type (
	// Found is what the bucket holds beyond the metadata: chains, their cuts and their seals.
	Found = adopt.Found
	// RecoveryReport is what a recovery found and did, or would do.
	RecoveryReport = adopt.Report
	// RecoveredLog is a log that a recovery found in the bucket.
	RecoveredLog = adopt.RecoveredLog
	// DroppedLog is a deleted log of which the bucket or the metadata still has traces.
	DroppedLog = adopt.DroppedLog
	// LostRange is the LSNs [From, To) of a log. To is 0 if the number of entries is unknown.
	LostRange = adopt.LostRange
	// SetBack is a stored position that was beyond the end of its log after a recovery.
	SetBack = adopt.SetBack
	// AheadPosition is a cursor or a group's offset whose consumer's results may be lost.
	AheadPosition = adopt.AheadPosition
	// AbortedTransaction is a transaction that was open in what a recovery kept.
	AbortedTransaction = adopt.AbortedTransaction
)

// Preview reports what Finish would do, and changes nothing.
func (r *Recovery) Preview(ctx context.Context, f Found) (*RecoveryReport, error) {
	_, report, err := r.adopt(ctx, f, true)
	return report, err
}

// Finish adds f to the metadata and writes the result to the data directory. From feature
// level 2 on, it also writes a checkpoint. The caller must have looked for f, and sealed its
// chains, after Begin.
func (r *Recovery) Finish(ctx context.Context, f Found) (*RecoveryReport, error) {
	if goal := r.goal(f); goal != r.target {
		return nil, fmt.Errorf("recover: incarnation %d was started by another recovery while this one prepared incarnation %d: run it again", goal-1, r.target)
	}
	state, report, err := r.adopt(ctx, f, false)
	if err != nil {
		return nil, err
	}
	if state.Require(fsm.LevelCollection) == nil {
		if _, err := checkpoint.Write(ctx, r.config.Bucket, state); err != nil {
			return nil, fmt.Errorf("recover: %w", err)
		}
	}
	if err := raftstore.Guard(func() error { return r.write(state) }); err != nil {
		return nil, fmt.Errorf("recover: write to data directory %s: %w", r.config.Dir, err)
	}
	return report, nil
}

func (r *Recovery) adopt(ctx context.Context, f Found, preview bool) (*fsm.State, *RecoveryReport, error) {
	boots, err := highestBoots(ctx, r.config.Bucket)
	if err != nil {
		return nil, nil, err
	}
	return adopt.Run(ctx, adopt.Input{
		Bucket: r.config.Bucket, Cluster: r.me.cluster, Found: f,
		Base: r.state, BaseName: r.base, BaseReason: r.why, Fresh: r.Fresh(),
		Local: r.local, RaftIndex: r.index, Level: r.level, PauseRetention: r.config.PauseRetention,
		Incarnation: r.goal(f), Boots: boots, Positions: r.config.Positions, Transactions: r.config.Transactions, Preview: preview,
		Node: fsm.Node{Identity: r.me.Identity, Name: r.me.Name, Boot: r.boot.Number, Nonce: r.boot.nonce, Feature: fsm.FeatureLevel},
	})
}

// goal returns the incarnation to claim: one above the highest that the bucket or any metadata
// mentions. After Begin that is the claimed one, unless another recovery has overtaken this
// one.
func (r *Recovery) goal(f Found) uint64 {
	n := max(r.begun, r.state.Cluster().Incarnation)
	if r.local != nil {
		n = max(n, r.local.Cluster().Incarnation)
	}
	for _, c := range f.Chains {
		n = max(n, c.Highest)
	}
	return max(r.target, n+1)
}
