package connect

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/node"
)

// openFor starts the embedded node of a command. For a dry run it is one whose writes go nowhere, if that can be had.
func (t Target) openFor(ctx context.Context, cmd *cobra.Command, cfg node.Config) (_ *node.Node, done func() error, _ error) {
	dry, _ := cmd.Flags().GetBool("dry-run") // false if the command has no such flag
	if dry && !strings.HasPrefix(t.Bucket, "mem:") {
		cfg.GC.Interval = -1
		cfg.Log.ScrubBytesPerSec = -1
		if !t.dryRunWrites() {
			return t.openUnchanged(ctx, cfg)
		}
		fmt.Fprintln(cmd.ErrOrStderr(), "warning: with a key store, a dry run starts the node, which records that in its bucket and data directory")
	}
	n, err := t.open(ctx, cfg)
	return n, n.Close, err
}

// dryRunWrites reports whether a dry run needs the real node. A key store would not take a sandbox for its owner.
func (t Target) dryRunWrites() bool { return t.Bucket != "" && t.keys.KeyStore != "" }

// openUnchanged starts a node in a sandbox. An empty one in memory stands for a node that has yet to be created.
func (t Target) openUnchanged(ctx context.Context, cfg node.Config) (_ *node.Node, done func() error, _ error) {
	existing := cfg
	existing.DataDir = t.dataDir
	existing.JournalDir = t.journalDir
	n, done, err := t.openSandbox(ctx, existing)
	noCluster := errors.Is(err, errNoCluster) || errors.Is(err, fs.ErrNotExist)
	if !noCluster || !isEmptyDir(t.dataDir) {
		return n, done, t.explain(err)
	}
	n, err = Target{Bucket: "mem://"}.open(ctx, cfg)
	return n, n.Close, err
}

// isEmptyDir is also true of a directory that does not exist.
func isEmptyDir(dir string) bool {
	entries, err := os.ReadDir(dir)
	return errors.Is(err, fs.ErrNotExist) || err == nil && len(entries) == 0
}

// DryRunText is the last line of a dry run that has used Admin or ClientAndAdmin.
func DryRunText(cmd *cobra.Command) string {
	if t, err := TargetOf(cmd); err == nil && t.dryRunWrites() {
		return "Dry run: no log was changed"
	}
	return "Dry run: nothing was changed"
}
