package clustercmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/localdisk"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal/api"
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
relate. The file has no entries; those are in the bucket. An earlier snapshot of the
same cluster is replaced atomically, once the new one is complete and durable. Any other
file is refused with exit code 4.

The writers first record how far their chains reach, so that a restore notices a bucket
that holds less. If you also copy the bucket, save the file first.
The exit code is 6 if logs with durability journal may have acknowledged entries that no
writer uploaded. The file is saved all the same, and the command names those logs.`,
		Example: "  wpd cluster snapshot save wpd-metadata.snap",
		Args:    cobra.ExactArgs(1),
	}
	return clusterCommand(cmd, func(ctx context.Context, a *client.Admin, args []string) error {
		size, incomplete, err := saveSnapshot(ctx, a, args[0])
		if err != nil {
			return err
		}
		err = tellResult(cmd, struct {
			File       string   `json:"file"`
			Bytes      int64    `json:"bytes"`
			Incomplete []string `json:"incomplete,omitempty"`
		}{args[0], size, incomplete}, "saved %s to %s", output.Size(size), args[0])
		if err != nil || len(incomplete) == 0 {
			return err
		}
		return exit.AdviseIncomplete(cmd, &api.IncompleteError{Logs: incomplete})
	})
}

// saveSnapshot writes the metadata to a file, which appears or is replaced when the new one
// is whole and durable. incomplete is that of backup.IncompleteLogs.
func saveSnapshot(ctx context.Context, a *client.Admin, path string) (size int64, incomplete []string, err error) {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target // a link stays a link
	}
	f, err := localdisk.InheritOwnerOfFile(os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".part-"))
	if err != nil {
		return 0, nil, err
	}
	defer func() {
		if closing := f.Close(); err == nil && !errors.Is(closing, fs.ErrClosed) {
			err = closing
		}
		if gone := os.Remove(f.Name()); err == nil && !errors.Is(gone, fs.ErrNotExist) {
			err = gone
		}
	}()
	var snapshot bytes.Buffer
	var unreadable error
	for range backup.UploadAttempts {
		snapshot.Reset()
		// The snapshot itself names the incomplete logs.
		if err := a.SaveSnapshot(ctx, &snapshot); err != nil && !errs.Has[*api.IncompleteError](err) {
			return 0, nil, err
		}
		var s *fsm.State
		if s, unreadable = fsm.Restore(bytes.NewReader(snapshot.Bytes()), nil); unreadable != nil {
			break // a newer version may read it, so it is saved
		}
		if incomplete = backup.IncompleteLogs(s); len(incomplete) == 0 {
			break
		}
	}
	if size, err = snapshot.WriteTo(f); err == nil {
		err = publish(f, path)
	}
	if err != nil {
		return 0, nil, fmt.Errorf("save the metadata: %w", err)
	}
	if unreadable != nil {
		err = fmt.Errorf("%s is saved, but this version cannot read it to check that it is complete: %w", path, unreadable)
		return 0, nil, exit.Advise(exit.WithCode(exit.Unknown, err), "use the cluster's version of wpd")
	}
	return size, incomplete, nil
}

// publish gives a file its name once its bytes are durable, and makes the name
// durable as well.
func publish(f *os.File, path string) error {
	if err := prepareReplacing(f, path); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// prepareReplacing gives f the mode of the file at path, if there is one. It refuses to
// replace what may still be needed: after a loss, a daily job must not put the snapshot of a
// new, empty cluster over that of the lost one.
func prepareReplacing(f *os.File, path string) error {
	refuse := func(why string) error {
		return exit.Advise(fmt.Errorf("%s: %w, and %s", path, fs.ErrExist, why), "name another file, or move that one away")
	}
	info, err := os.Lstat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return refuse("is not a regular file")
	case info.Size() == 0: // as mktemp leaves it
		return f.Chmod(info.Mode())
	}
	old, err := os.Open(path)
	if err != nil {
		return err
	}
	defer old.Close() //nolint:errcheck // it was only read
	was, err := fsm.Restore(old, nil)
	if err != nil {
		return refuse("is not a snapshot that this version can read: " + err.Error())
	}
	is, err := fsm.Restore(io.NewSectionReader(f, 0, 1<<62), nil)
	if err != nil {
		return fmt.Errorf("%s is kept, because this version cannot read the new snapshot: %w", path, err)
	}
	if id := was.Cluster().ID; id != is.Cluster().ID {
		return refuse(fmt.Sprintf("is a snapshot of another cluster, %s", id))
	}
	return f.Chmod(info.Mode())
}
