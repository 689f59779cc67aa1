package connect

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/node"
)

// openFor starts the embedded node of a command. For a dry run it is one whose writes go nowhere.
func openFor(ctx context.Context, t Target, cmd *cobra.Command, cfg node.Config) (_ *node.Node, done func() error, _ error) {
	dry, _ := cmd.Flags().GetBool("dry-run") // false if the command has no such flag
	if dry && !strings.HasPrefix(t.Bucket, "mem:") {
		cfg.GC.Interval = -1
		cfg.Log.ScrubBytesPerSec = -1
		return openUnchanged(ctx, t, cfg)
	}
	n, err := openNode(ctx, t, cfg)
	return n, n.Close, err
}

// openUnchanged starts a node in a sandbox. An empty one in memory stands for a node that has yet to be created.
func openUnchanged(ctx context.Context, t Target, cfg node.Config) (_ *node.Node, done func() error, _ error) {
	existing := cfg
	existing.DataDir = t.dataDir
	existing.JournalDir = t.journalDir
	existing.Encryption = t.keys
	n, done, err := openSandbox(ctx, t, existing)
	noCluster := errors.Is(err, errNoCluster) || errors.Is(err, fs.ErrNotExist)
	if noCluster && t.requireExisting {
		return nil, nil, adviseNoDeployment(fmt.Errorf("%s: %w", blobstore.Redact(t.Bucket), node.ErrNoDeployment))
	}
	if !noCluster || !isEmptyDir(t.dataDir) {
		return n, done, t.explain(err)
	}
	n, err = openNode(ctx, Target{Bucket: "mem://"}, cfg)
	return n, n.Close, err
}

// isEmptyDir is also true of a directory that does not exist.
func isEmptyDir(dir string) bool {
	entries, err := os.ReadDir(dir)
	return errors.Is(err, fs.ErrNotExist) || err == nil && len(entries) == 0
}

// DryRunText is the last line of a dry run.
const DryRunText = "Dry run: nothing was changed"
