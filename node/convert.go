package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/offline"
)

// ConvertConfig says which deployment [Convert] converts, and to what.
type ConvertConfig struct {
	// Bucket is the deployment's URL. Required.
	Bucket string
	// Store is used in place of Bucket, for example from [blobstore.FromGoCloud]; the caller closes it.
	Store *blobstore.Bucket
	// DataDir is the data directory that the metadata come from, or go to. Required.
	DataDir string
	// Stateless moves the metadata from DataDir into the bucket. Otherwise they move from the
	// bucket into DataDir, which is created if it is missing.
	Stateless bool
	// JournalBuckets and JournalStores are as in [RecoverConfig]. They are needed after a crash, and let a
	// node that had its journals on disks become stateless with durability journal.
	JournalBuckets []string
	JournalStores  []*blobstore.Bucket
	// Name is the node's name. The default is its previous name.
	Name string
	// Alive reports whether a node of the cluster responds at a gRPC address. It may be called for
	// several addresses at once. If it is nil, only nodes that are writing or that have locked their
	// data directory are found.
	Alive func(ctx context.Context, cluster, addr string) bool
	// Progress is called periodically. It may be nil.
	Progress func(offline.Progress)
	Logger   *slog.Logger // nil: silent
}

// Convert turns a stopped stateless node into a node with a data directory, or the only node of
// a stopped cluster into a stateless one. It begins a new incarnation, as a recovery does, so the old node
// cannot start again. Unlike a recovery, it changes no log, token, writer, group or transaction.
// If it is interrupted, no node starts until it has been called again. If the metadata are already in
// another data directory than DataDir, it returns a *cluster.ConversionError.
//
// An idle stateless instance that Alive does not find is superseded, and no data is lost. The
// report's Lost lists entries that the bucket lacked before the conversion.
//
// Errors: ErrAlreadyConverted; *AliveError; *cluster.ConversionError; *JournalLossError;
// ErrBackupCopy; those of [OpenRecovery].
func Convert(ctx context.Context, c ConvertConfig) (_ *adopt.Report, err error) {
	if c.DataDir == "" {
		return nil, fmt.Errorf("%w: a conversion needs a data directory", api.ErrInvalid)
	}
	if c.Alive == nil {
		c.Alive = func(context.Context, string, string) bool { return false }
	}
	r, err := openRecovery(ctx, RecoverConfig{
		Bucket: c.Bucket, Store: c.Store, DataDir: c.DataDir, Stateless: c.Stateless, Name: c.Name,
		JournalBuckets: c.JournalBuckets, JournalStores: c.JournalStores,
		Alive: c.Alive, AliveConcurrent: true, Progress: c.Progress, Logger: c.Logger,
	}, true)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	if _, err := r.Look(ctx); err != nil {
		return nil, err
	}
	return r.Run(ctx)
}
