package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/rpc/client"
)

func newClusterSnapshotCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "snapshot",
		Short:   "Save and restore a cluster's metadata",
		Example: "  wpd cluster snapshot save wpd-metadata.snap\n  wpd cluster snapshot restore wpd-metadata.snap --bucket s3://our-wal --data-dir /var/lib/wpd/node",
		Args:    cmdline.KnownCommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newSnapshotSaveCommand(), newSnapshotRestoreCommand())
	return cmd
}

func newSnapshotSaveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "save FILE",
		Short: "Save a cluster's metadata to a file",
		Long: `Save the cluster's current metadata to a file: its logs, its chains and how they
relate. The file has no entries; those are in the bucket. An existing file is not
overwritten.

From feature level 2 on, the writers first record how far their chains reach, so that a
restore notices a bucket that holds less. If you also copy the bucket, save the file first.`,
		Example: "  wpd cluster snapshot save wpd-metadata.snap",
		Args:    cobra.ExactArgs(1),
	}
	return clusterCommand(cmd, func(ctx context.Context, a *client.Admin, args []string) error {
		size, err := saveSnapshot(ctx, a, args[0])
		if err != nil {
			return err
		}
		return tellResult(cmd, struct {
			File  string `json:"file"`
			Bytes int64  `json:"bytes"`
		}{args[0], size}, "saved %s to %s", output.Size(size), args[0])
	})
}

// saveSnapshot writes the metadata to a new file, which appears when it is whole
// and durable.
func saveSnapshot(ctx context.Context, a *client.Admin, path string) (size int64, err error) {
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".part-")
	if err != nil {
		return 0, err
	}
	defer func() {
		if closing := f.Close(); err == nil && !errors.Is(closing, fs.ErrClosed) {
			err = closing
		}
		if gone := os.Remove(f.Name()); err == nil {
			err = gone
		}
	}()
	if err := a.SaveSnapshot(ctx, f); err != nil {
		return 0, err
	}
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	if err := publish(f, path); err != nil {
		return 0, fmt.Errorf("save the metadata: %w", err)
	}
	return info.Size(), nil
}

// publish gives a file its name once its bytes are durable, and makes the name
// durable as well. An existing file is not overwritten.
func publish(f *os.File, path string) error {
	if err := f.Sync(); err != nil {
		return err
	}
	if err := os.Link(f.Name(), path); err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
