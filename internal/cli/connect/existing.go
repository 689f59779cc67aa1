package connect

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
)

// Existing is Client for commands that maintain a cluster. An embedded node must exist
// already, and runs no cycle and no scrub in the background. It first starts in a sandbox, so
// that a wrong directory or bucket changes nothing. With readOnly, it stays there.
func Existing(cmd *cobra.Command, readOnly bool) (ctx context.Context, c *wpd.Client, done func() error, err error) {
	return connect(cmd, Target.Dial, func(t Target, ctx context.Context) (*node.Node, func() error, error) {
		cfg := t.settings
		cfg.DataDir = t.dataDir
		cfg.JournalDir = t.journalDir
		cfg.GC.Interval = -1
		cfg.Log.ScrubBytesPerSec = -1
		n, done, err := openSandbox(ctx, t, cfg)
		if err != nil || readOnly {
			return n, done, t.explain(err)
		}
		if err := done(); err != nil {
			return nil, nil, err
		}
		n, err = openNode(ctx, t, cfg)
		return n, n.Close, t.explain(err)
	})
}

var errNoCluster = errors.New("holds no wpd cluster")

func openSandbox(ctx context.Context, t Target, cfg node.Config) (_ *node.Node, done func() error, err error) {
	store, err := OpenExistingBucket(ctx, t.Bucket)
	if err != nil {
		return nil, nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, store.Close())
		}
	}()
	switch _, _, err := store.ReadRange(ctx, fragment.ClusterKey, 0, 1); {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil, fmt.Errorf("%s %w: it has no %s", store.URL(), errNoCluster, fragment.ClusterKey)
	case err != nil:
		return nil, nil, &node.BucketError{URL: store.URL(), Err: err}
	}
	n, closeNode, err := startInSandbox(ctx, store, cfg)
	return n, func() error { return errors.Join(closeNode(), store.Close()) }, err
}

// explain adds what to do about an embedded node that does not start.
func (t Target) explain(err error) error {
	switch {
	case errors.Is(err, errNoCluster), errors.Is(err, errNoNode):
		return exit.Advise(exit.WithCode(exit.NotFound, err), "give the --bucket and the --data-dir that the node was run with")
	case errs.Has[*cluster.LockedError](err):
		return exit.Advise(err, "ask the running node: --addr HOST:PORT")
	case errs.Has[*cluster.GroupError](err):
		return exit.Advise(exit.WithCode(exit.Conflict, fmt.Errorf("data directory %s belongs to a member of a cluster, which cannot act alone", t.dataDir)),
			"start the cluster, and ask any of its nodes: --addr HOST:PORT")
	}
	return err
}

// OpenExistingBucket opens a bucket for reading. The directory of a file:// URL must exist,
// and may be write-protected.
func OpenExistingBucket(ctx context.Context, bucket string) (*blobstore.Bucket, error) {
	return drivers.Open(ctx, bucket, blobstore.Options{ReadOnly: true})
}
