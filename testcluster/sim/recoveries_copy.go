package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/recovery"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
)

// bucketCopy is what is left of a cluster after a disaster, and what its recovery must bring back. It is recovered,
// started, and compared with the original's history.
type bucketCopy struct {
	Bucket        blobstore.Raw
	Keys          node.EncryptionConfig
	DataDir       string // for the recovered node
	JournalDirs   []string
	JournalStores []*blobstore.Bucket

	// Ledger is the original's. Moment was its Now when the copy began.
	Ledger *testcluster.Ledger
	Moment int
	// MayLose are the logs that depend on journals which the copy lacks.
	MayLose []fragment.LogID
	// WithHole are the logs on a journal chain of which the bucket has a fragment, but not an earlier one.
	WithHole []fragment.LogID
	// Backup is nil unless the copy is a backup.
	Backup *backup.Report
}

// recoveredCluster is the cluster that was recovered from a bucketCopy. It has one node.
type recoveredCluster struct {
	*node.Node
	bucketCopy
	Report *adopt.Report

	logs []testcluster.Contents // those of the ledger, as the node had them at its start
}

// A recoveryCheck compares a recovered cluster with a part of the history that the ledger does not know.
type recoveryCheck func(context.Context, *recoveredCluster) error

// Recover recovers the copy, starts a node on it, and checks that node. It uses the copy up.
func (c bucketCopy) Recover(ctx context.Context, checks ...recoveryCheck) (*adopt.Report, error) {
	store := blobstore.New(c.Bucket, blobstore.Options{})
	report, err := c.run(ctx, store, false)
	if errs.Has[*recovery.JournalLossError](err) && len(c.MayLose) > 0 {
		report, err = c.run(ctx, store, true)
	}
	if err != nil {
		return nil, err
	}
	n, err := node.Open(ctx, node.Config{Store: store, DataDir: c.DataDir, Encryption: c.Keys, NoSync: true, MinFree: -1, GC: node.GCConfig{Interval: -1}})
	if err != nil {
		return nil, fmt.Errorf("start the recovered node: %w", err)
	}
	r := &recoveredCluster{Node: n, bucketCopy: c, Report: report}
	return report, errors.Join(r.check(ctx, checks), n.Close())
}

func (c bucketCopy) run(ctx context.Context, store *blobstore.Bucket, acceptLoss bool) (_ *adopt.Report, err error) {
	r, err := node.OpenRecovery(ctx, node.RecoverConfig{
		Store: store, DataDir: c.DataDir, JournalDirs: c.JournalDirs, JournalStores: c.JournalStores, AcceptJournalLoss: acceptLoss,
	})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	preview, err := r.Look(ctx)
	if err != nil {
		return nil, err
	}
	report, err := r.Run(ctx)
	if err != nil {
		return nil, err
	}
	if err := c.checkReport(report); err != nil {
		return nil, fmt.Errorf("the recovery (base: %s) %w", report.Base, err)
	}
	if err := c.checkReport(preview); err != nil {
		return nil, fmt.Errorf("the dry run (base: %s) %w", preview.Base, err)
	}
	if len(report.Lost) > 0 && !acceptLoss {
		return nil, fmt.Errorf("the recovery gave up %+v without being allowed to", report.Lost)
	}
	return report, nil
}

// checkReport allows only losses for lack of journals: a log's end, and what a hole in its chain stands for.
func (c bucketCopy) checkReport(report *adopt.Report) error {
	for _, lost := range report.Lost {
		notUploaded := lost.To == 0 || slices.Contains(c.WithHole, lost.ID)
		if !notUploaded || !slices.Contains(c.MayLose, lost.ID) {
			return fmt.Errorf("invents a loss: %+v; only the logs %v lack journals", lost, c.MayLose)
		}
	}
	if len(report.Conflicts) > 0 {
		return fmt.Errorf("invents conflicts: %q", report.Conflicts)
	}
	return nil
}

// HasLost reports whether the recovery has given up entries of a log.
func (r *recoveredCluster) HasLost(log string) bool {
	return slices.ContainsFunc(r.Report.Lost, func(lost adopt.LostRange) bool { return lost.Name == log })
}
