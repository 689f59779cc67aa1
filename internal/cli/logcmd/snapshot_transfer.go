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

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/errs"
	"github.com/wpd-io/wpd/wal/api"
)

// snapshotSaveFlags are the flags of wpd log snapshot save.
type snapshotSaveFlags struct {
	through  string
	before   lsnFlag
	compress string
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

A pipe does not tell whether the program that fills it has failed. Save a file if that can happen.`,
		Example: `  wpd log snapshot save orders state.tar --through 1200
  wpd log snapshot save orders state.tar --before 1201 --keep 2 --trim --yes`,
	}
	snapshotCommand(cmd, 2, func(ctx context.Context, log *wpd.Log) error { return f.save(ctx, cmd, log) })
	cmd.Flags().StringVar(&f.through, "through", "", "the last `LSN` that the snapshot includes; 0 for none")
	cmd.Flags().Var(&f.before, "before", "the first LSN that the snapshot does not include")
	cmd.Flags().IntVar(&f.options.Keep, "keep", 1, fmt.Sprintf("how many snapshots the log keeps, with this one; at most %d", api.SnapshotsMax))
	cmd.Flags().BoolVar(&f.options.Trim, "trim", false, "drop the entries that the oldest kept snapshot includes, as far as holds allow")
	cmd.Flags().StringVar(&f.compress, "compress", "none", "compress the stored bytes: none, s2 or zstd")
	cmdline.AddYesFlag(cmd)
	return cmd
}

// parse completes the options, and returns the first LSN that the snapshot does not include.
func (f *snapshotSaveFlags) parse(cmd *cobra.Command) (next wpd.LSN, err error) {
	if f.options.Codec, err = wpd.ParseCodec(f.compress); err != nil {
		return 0, exit.Usagef(cmd, "--compress is %q; want none, s2 or zstd", f.compress)
	}
	if f.options.Keep < 1 || f.options.Keep > api.SnapshotsMax {
		return 0, exit.Usagef(cmd, "--keep is %d; want 1 to %d", f.options.Keep, api.SnapshotsMax)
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
	in, err := openSnapshotInput(cmd)
	if err != nil {
		return err
	}
	defer in.Close() //nolint:errcheck // it is only read
	if err := f.confirm(ctx, cmd, log, next); err != nil {
		return err
	}
	x, err := log.SaveSnapshot(ctx, wpd.Before(next), in, f.options)
	if errs.Has[*wpd.BeyondTailError](err) || errs.Has[*wpd.TrimmedError](err) || errs.Has[*wpd.StaleError](err) {
		return exit.Advise(err, "wpd log show "+log.Name()+" shows its LSNs and its newest snapshot")
	}
	if err != nil {
		return err
	}
	said := "saved " + snapshotText(log, x)
	if f.options.Trim {
		if info, err := log.Info(ctx); err == nil { // the snapshot is saved even if this fails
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
	return snapshotCommand(cmd, 2, func(ctx context.Context, log *wpd.Log) error {
		path := cmd.Flags().Arg(1)
		toStdout := path == "" || path == "-"
		switch {
		case toStdout && output.WantsObjects(cmd):
			return exit.Usagef(cmd, "stdout cannot have both the snapshot and -o %s; name a file", output.Format(cmd))
		case toStdout && output.IsTerminal(cmd.OutOrStdout()):
			return exit.Usagef(cmd, "stdout is a terminal; name a file, or use a pipe")
		}
		s, err := log.OpenSnapshot(ctx)
		if err != nil {
			return err
		}
		defer s.Close() //nolint:errcheck // it is only read
		if toStdout {
			_, err = s.WriteTo(cmd.OutOrStdout())
		} else {
			err = writeNewFile(path, s)
		}
		if errors.Is(err, wpd.ErrSnapshotGone) {
			return exit.WithCode(exit.Conflict, exit.Advise(err, "run it again; a snapshot stays longer if its program keeps more than one"))
		}
		if err != nil {
			return err
		}
		return tellSnapshot(cmd, s.Info(), fmt.Sprintf("wrote %s; read on with --from %d", snapshotText(log, s.Info()), s.Info().Next))
	})
}

// writeNewFile creates a file that gets its name only once it has all of content.
func writeNewFile(path string, content io.WriterTo) error {
	if _, err := os.Lstat(path); err == nil {
		return exit.Advise(fmt.Errorf("%s: %w", path, fs.ErrExist), "remove the file, or name another")
	}
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".part-")
	if err != nil {
		return err
	}
	_, err = content.WriteTo(f)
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
