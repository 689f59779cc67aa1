package sim

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
	"github.com/wpd-io/wpd/internal/tools/restore"
	"github.com/wpd-io/wpd/node"
)

const restoredLogs = "logs restored from a backup" // a key of Result.Space

// restorer brings one of the load's logs back from each backup, into the running cluster and under a new name.
// Faults interrupt it, and it resumes.
type restorer struct {
	forks // checks a restored log as if it were a fork
}

// run restores from each backup of the copier, until ctx ends.
func (r *restorer) run(ctx context.Context, rnd *rand.Rand) {
	for {
		select {
		case <-ctx.Done():
			return
		case taken := <-r.w.copier.backups:
			r.steps++
			err := r.restore(ctx, rnd, taken)
			if err != nil && ctx.Err() == nil {
				r.w.Errorf("restore from the backup of %.1fs: %v", taken.at.Seconds(), err)
			}
		}
	}
}

func (r *restorer) restore(ctx context.Context, rnd *rand.Rand, taken takenCopy) error {
	c := restore.Config{
		Copy: blobstore.New(taken.Bucket.(*blobtest.Mem).Clone(), blobstore.Options{}), Name: oneOf(rnd, logs...), As: fmt.Sprint("restored-", r.steps), Client: r.client,
	}
	var err error
	if c.Keys, err = openKeys(ctx, taken.Keys); err != nil {
		return err
	}
	err = untilKnown(ctx, rnd, func(ctx context.Context) error {
		_, err := restore.Run(ctx, c)
		return err
	})
	if err != nil {
		return err
	}
	inBackup := taken.Backup.Logs[slices.IndexFunc(taken.Backup.Logs, func(x backup.Range) bool { return x.Log == c.Name })]
	x := &fork{source: &fork{}, at: inBackup.End, own: make(map[wpd.LSN]string), first: inBackup.First, tail: inBackup.End}
	err = untilKnown(ctx, rnd, func(ctx context.Context) (err error) {
		if x.source.log, err = r.client.Log(ctx, c.Name); err != nil {
			return err
		}
		if x.log, err = r.client.Log(ctx, c.As); err != nil {
			return err
		}
		if err := r.append(ctx, x); err != nil {
			return err
		}
		return r.read(ctx, x)
	})
	if err == nil {
		r.w.did(restoredLogs, 1)
	}
	return err
}

// openKeys returns nil if the cluster has no key store.
func openKeys(ctx context.Context, c node.EncryptionConfig) (keys.Store, error) {
	if c.Store == nil {
		return nil, nil
	}
	master, err := keystore.LocalMaster(c.MasterKey)
	if err != nil {
		return nil, err
	}
	store, err := keystore.Open(ctx, c.Store, master)
	if err != nil {
		return nil, err
	}
	return keystore.NewCache(store, slog.New(slog.DiscardHandler)), nil
}
