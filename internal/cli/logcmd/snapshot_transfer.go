package logcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/localdisk"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/wal/api"
)

// snapshotSaveFlags are the flags of wpd log snapshot save.
type snapshotSaveFlags struct {
	through  string
	before   lsnFlag
	compress string
	patience time.Duration
	options  wpd.SnapshotOptions
}

func newSnapshotSaveCommand() *cobra.Command {
	var f snapshotSaveFlags
	cmd := &cobra.Command{
		Use:   "save LOG [FILE] {--through LSN | --before LSN}",
		Short: "Store a file as the newest snapshot of a log",
		Long: `Store FILE or stdin as the newest snapshot of a log. It must be the state that the log's
entries up to that LSN result in. The command fences no writer, so a primary keeps running.

The snapshot appears whole or not at all. Retention then keeps all entries after it. If it
replaces other snapshots or trims the log, the command asks for confirmation. Without a
terminal it then requires --yes. -o json prints the new snapshot.

If the server goes away, the command waits up to --patience for it. After the input it
reads the log's entries that follow the snapshot, and that must fit into --patience too.

A pipe does not tell whether the program that fills it has failed. Save a file if that can happen.`,
		Example: `  wpd log snapshot save orders state.tar --through 1200
  wpd log snapshot save orders state.tar --before 1201 --trim --yes`,
	}
	snapshotCommand(cmd, 2, func(ctx context.Context, log *wpd.Log) error { return f.save(ctx, cmd, log) })
	cmd.Flags().StringVar(&f.through, "through", "", "the last `LSN` that the snapshot includes; 0 for none")
	cmd.Flags().Var(&f.before, "before", "the first LSN that the snapshot does not include")
	cmd.Flags().IntVar(&f.options.Keep, "keep", 0, fmt.Sprintf("how many snapshots the log keeps, with this one; at most %d (default 1, or 2 with --trim)", api.SnapshotsMax))
	cmd.Flags().BoolVar(&f.options.Trim, "trim", false, "drop the entries that the oldest kept snapshot includes, as far as holds allow")
	cmd.Flags().StringVar(&f.compress, "compress", "none", "compress the stored bytes: none, s2 or zstd")
	cmd.Flags().StringVar(&f.options.Metadata, "metadata", "", "your own `text`, which wpd log snapshot list shows; at most 1 KiB, and never encrypted")
	cmd.Flags().DurationVar(&f.patience, "patience", cmdline.PatienceDefault, "give up after this long without an acknowledgement (0: never)")
	cmdline.AddYesFlag(cmd)
	return cmd
}

// parse completes the options, and returns the first LSN that the snapshot does not include.
func (f *snapshotSaveFlags) parse(cmd *cobra.Command) (next wpd.LSN, err error) {
	if f.options.Codec, err = wpd.ParseCodec(f.compress); err != nil {
		return 0, exit.Usagef(cmd, "--compress is %q; want none, s2 or zstd", f.compress)
	}
	if !cmd.Flags().Changed("keep") {
		f.options.Keep = int(api.SnapshotsKept(0, f.options.Trim))
	}
	if f.options.Keep < 1 || f.options.Keep > api.SnapshotsMax {
		return 0, exit.Usagef(cmd, "--keep is %d; want 1 to %d", f.options.Keep, api.SnapshotsMax)
	}
	if n := len(f.options.Metadata); n > fsm.SnapshotMetadataBytesMax {
		return 0, exit.Usagef(cmd, "--metadata has %d bytes; want at most %d", n, fsm.SnapshotMetadataBytesMax)
	}
	if cmd.Flags().Changed("through") == (f.before != 0) {
		return 0, exit.Usagef(cmd, "want either --through or --before, to say which entries the snapshot includes")
	}
	if f.before != 0 {
		return wpd.LSN(f.before), nil
	}
	last, err := strconv.ParseUint(f.through, 10, 63)
	if err != nil {
		return 0, exit.Usagef(cmd, "--through is %q; want a decimal LSN, or 0", f.through)
	}
	return wpd.LSN(last) + 1, nil
}

func (f *snapshotSaveFlags) save(ctx context.Context, cmd *cobra.Command, log *wpd.Log) error {
	next, err := f.parse(cmd)
	if err != nil {
		return err
	}
	transfer, err := snapshotTransfer(cmd, f.patience)
	if err != nil {
		return err
	}
	in, err := openSnapshotInput(cmd)
	if err != nil {
		return err
	}
	defer in.Close() //nolint:errcheck // it is only read
	if err := f.confirm(ctx, cmd, log, next); err != nil {
		return err
	}
	var x wpd.SnapshotInfo
	_, gaveUp, err := transfer.Upload(ctx, in, func(ctx context.Context, in io.Reader) (err error) {
		x, err = log.SaveSnapshot(ctx, wpd.Before(next), in, f.options)
		return err
	})
	switch {
	case gaveUp && errors.Is(err, wpd.ErrUncertain):
		return fmt.Errorf("%w: %w", wpd.ErrUncertain, cmdline.ErrPatienceOver)
	case gaveUp:
		err = fmt.Errorf("the snapshot is not saved: %w: %w", wpd.ErrUnavailable, cmdline.ErrPatienceOver)
		return exit.Advise(err, "run it again once the server answers; with a longer --patience if the link is slow, or many entries follow the snapshot")
	case errs.Has[*wpd.BeyondTailError](err), errs.Has[*wpd.TrimmedError](err), errs.Has[*wpd.StaleError](err):
		return exit.Advise(err, "wpd log show "+log.Name()+" shows its LSNs and its newest snapshot")
	case err != nil:
		return err
	}
	said := "saved " + snapshotText(log, x)
	if f.options.Trim {
		if info, err := log.KnownInfo(ctx); err == nil { // the snapshot is saved even if this fails
			said += fmt.Sprintf("; the log now starts at LSN %d", info.First)
		}
	}
	return tellSnapshot(cmd, x, said)
}

// confirm asks before a snapshot replaces others or trims the log.
func (f *snapshotSaveFlags) confirm(ctx context.Context, cmd *cobra.Command, log *wpd.Log, next wpd.LSN) error {
	all, err := log.Snapshots(ctx)
	if err != nil {
		return err
	}
	older := 0
	for _, x := range all {
		if x.Next > next {
			return nil // the service refuses it
		}
		if x.Next < next {
			older++
		}
	}
	var effects []string
	if replaced := len(all) - min(older, f.options.Keep-1); replaced > 0 {
		effects = append(effects, "replaces "+output.Plural(replaced, "snapshot"))
	}
	if f.options.Trim {
		effects = append(effects, fmt.Sprintf("drops entries before LSN %d", next))
	}
	if len(effects) == 0 {
		return nil
	}
	return cmdline.Confirm(ctx, cmd, fmt.Sprintf("This %s of log %s, for ever", strings.Join(effects, " and "), log.Name()), "yes")
}

func snapshotTransfer(cmd *cobra.Command, limit time.Duration) (cmdline.PatientTransfer, error) {
	if limit < 0 {
		return cmdline.PatientTransfer{}, exit.Usagef(cmd, "--patience must not be negative")
	}
	return cmdline.PatientTransfer{Limit: limit, Notices: cmd.ErrOrStderr(), Progress: output.NewProgress(cmd)}, nil
}

func openSnapshotInput(cmd *cobra.Command) (io.ReadCloser, error) {
	if path := cmd.Flags().Arg(1); path != "" && path != "-" {
		return os.Open(path)
	}
	if output.IsTerminalInput(cmd.InOrStdin()) {
		return nil, exit.Usagef(cmd, "stdin is a terminal; want a file, or a pipe with the snapshot")
	}
	return io.NopCloser(cmd.InOrStdin()), nil
}

func newSnapshotGetCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "get LOG [FILE]",
		Short: "Write the newest snapshot of a log to a file",
		Long: `Write the newest snapshot of a log to a new FILE or to stdout, and say at which LSN to read
on. FILE appears only once its length and checksum are verified. With FILE, -o json prints
the snapshot. The exit code is 4 if a newer snapshot replaces it meanwhile.`,
		Example: `  wpd log snapshot get orders state.tar -o json | jq .next_lsn
  wpd log snapshot get orders | tar -x`,
	}
	limit := cmd.Flags().Duration("patience", cmdline.PatienceDefault, "give up after this long without data (0: never)")
	return snapshotCommand(cmd, 2, func(ctx context.Context, log *wpd.Log) error {
		path := cmd.Flags().Arg(1)
		toStdout := path == "" || path == "-"
		switch {
		case toStdout && output.WantsObjects(cmd):
			return exit.Usagef(cmd, "stdout cannot have both the snapshot and -o %s; name a file", output.Format(cmd))
		case toStdout && output.IsTerminal(cmd.OutOrStdout()):
			return exit.Usagef(cmd, "stdout is a terminal; name a file, or use a pipe")
		}
		transfer, err := snapshotTransfer(cmd, *limit)
		if err != nil {
			return err
		}
		var x wpd.SnapshotInfo
		get := func(out io.Writer) (err error) {
			x, err = getSnapshot(ctx, log, transfer, out)
			return err
		}
		if toStdout {
			transfer.Progress = &output.Progress{} // the program that reads the pipe may print to the same terminal
			err = get(cmd.OutOrStdout())
		} else {
			err = writeNewFile(path, get)
		}
		if err != nil {
			return err
		}
		return tellSnapshot(cmd, x, fmt.Sprintf("wrote %s; read on with --from %d", snapshotText(log, x), x.Next))
	})
}

// getSnapshot writes the log's newest snapshot to out.
func getSnapshot(ctx context.Context, log *wpd.Log, transfer cmdline.PatientTransfer, out io.Writer) (x wpd.SnapshotInfo, err error) {
	gaveUp, err := transfer.Download(ctx, out, func(ctx context.Context, out io.Writer) error {
		s, err := log.OpenSnapshot(ctx)
		if err != nil {
			return err
		}
		defer s.Close() //nolint:errcheck // it is only read
		x = s.Info()
		_, err = s.WriteTo(out)
		return err
	})
	switch {
	case gaveUp:
		err = fmt.Errorf("the snapshot is incomplete: %w: %w", wpd.ErrUnavailable, cmdline.ErrPatienceOver)
	case errors.Is(err, wpd.ErrSnapshotGone):
		err = exit.WithCode(exit.Conflict, exit.Advise(err, "run it again; a snapshot stays longer if its program keeps more than one"))
	}
	return x, err
}

// writeNewFile creates a file that gets its name only once write has succeeded.
func writeNewFile(path string, write func(io.Writer) error) error {
	if _, err := os.Lstat(path); err == nil {
		return exit.Advise(fmt.Errorf("%s: %w", path, fs.ErrExist), "remove the file, or name another")
	}
	f, err := localdisk.InheritOwnerOfFile(os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".part-"))
	if err != nil {
		return err
	}
	err = write(f)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}
