package doctorcmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/offline"
)

// recoverAndVerify recovers a deployment in a part of the prefix, from a backup or, if that is "", from what is there.
func (r *run) recoverAndVerify(ctx context.Context, backup, part string, load *devcluster.Steady) error {
	recovery, err := node.OpenRecovery(ctx, node.RecoverConfig{From: backup, Bucket: r.url(part), Stateless: true})
	if err != nil {
		return err
	}
	report, err := recovery.Run(ctx)
	if err := errors.Join(err, recovery.Close()); err != nil {
		return err
	}
	if len(report.Lost) > 0 {
		return exit.WithCode(exit.DataLoss, fmt.Errorf("the recovery has found entries lost: %+v", report.Lost[0]))
	}
	return r.verify(ctx, part, load)
}

// verify compares a deployment that no node runs on with what was acknowledged, and then checks all its objects.
func (r *run) verify(ctx context.Context, part string, load *devcluster.Steady) error {
	if err := r.verifyEntries(ctx, part, load); err != nil {
		return err
	}
	bucket, err := drivers.Open(ctx, r.url(part), blobstore.Options{ReadOnly: true})
	if err != nil {
		return err
	}
	report, err := offline.Verify(ctx, bucket, offline.VerifyOptions{})
	if err := errors.Join(err, bucket.Close()); err != nil {
		return err
	}
	if !report.OK() {
		return exit.WithCode(exit.DataLoss, fmt.Errorf("wpd verify has found %d problems, the first: %v", report.ProblemsTotal, report.Problems[0]))
	}
	return nil
}

// verifyEntries uses a new node, so that no entry comes from a cache.
func (r *run) verifyEntries(ctx context.Context, part string, load *devcluster.Steady) (err error) {
	config := nodeConfig{Bucket: r.url(part), Model: r.model}.node()
	config.RequireExisting = true
	if part == partStateless {
		config.JournalBuckets = r.journalURLs
	}
	n, err := node.Open(ctx, config)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.Close()) }()
	log, err := n.Client().Log(ctx, logName)
	if err != nil {
		return err
	}
	return persist(ctx, func() error { return load.Verify(ctx, log) })
}
