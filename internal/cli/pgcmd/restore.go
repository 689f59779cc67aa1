package pgcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/tools/postgres"
)

func newPGRestoreCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore NAME --to DIR",
		Short: "Make a data directory that recovers to the last commit",
		Long: `Unpack the newest suitable backup, and set the directory up to recover when PostgreSQL
starts in it. Run this as PostgreSQL's user. The server will call wpd pg fetch with this
program's path and these connection flags.

If that backup turns out to be damaged, an older one is used. The WAL that recovery needs
is read and checked first.

Without --failover the result is a copy. Nothing is fenced, its commits wait for no
standby, its logical subscriptions do not run, and it cannot write to the logs of NAME.
With --failover the old primary is fenced once the backup is unpacked, and its commits wait
from then on. Only the new server can continue NAME, and its commits wait for wpd pg receive.

A tablespace goes to its original directory if that is empty, or where --tablespace-map says.

--bucket without --data-dir reads the bucket alone. That cannot fence, and lacks WAL that
was only in journals: about the last second's.`,
		Example: `  wpd pg restore shop --to /var/lib/postgresql/trial
  wpd pg restore shop --to /var/lib/postgresql/data --failover
  wpd pg restore shop --to /tmp/before --target-time 2030-05-01T09:00:00Z
  wpd pg restore shop --to /tmp/trial --tablespace-map /mnt/fast=/tmp/trial-fast
  wpd pg restore shop --to /var/lib/postgresql/data --bucket s3://our-wal`,
	}
	var cfg postgres.RestoreConfig
	f := cmd.Flags()
	f.StringVar(&cfg.Dir, "to", "", "the data `directory` to make; it must be missing or empty")
	f.StringVar(&cfg.Backup, "backup", "", "unpack the backup with this `ID` (default: the newest that leads to the target)")
	f.String("target-time", "", "recover the commits up to this `time`: "+cmdline.TimeForms)
	f.String("target-lsn", "", "recover up to this WAL `position`, such as 0/16B3748")
	f.String("target-name", "", "recover up to the restore point of this `name`, from pg_create_restore_point")
	f.Uint64("target-xid", 0, "recover up to and including the transaction with this `ID`")
	f.Bool("target-immediate", false, "recover only until the backup is consistent")
	tablespaces := addTablespaceMapFlag(cmd)
	f.Uint32Var(&cfg.TargetTimeline, "target-timeline", 0, "follow this timeline (default: the newest)")
	f.BoolVar(&cfg.Standby, "standby", false, "make a read-only standby that keeps following")
	failover := f.Bool("failover", false, "fence the old primary, and make its successor")
	standbyNames := f.String("synchronous-standby-names", "", "the successor's `setting`; empty lets it commit without wpd (default: as the original, and naming the receiver)")
	f.BoolVar(&cfg.AcceptGap, "accept-gap", false, "if the WAL has a gap, end recovery there and lose the later commits")
	connect.AddBucketAtFlag(cmd)
	return pgCommand(cmd, func(args []string) (err error) {
		if cfg.Target, err = pgTarget(cmd); err != nil {
			return err
		}
		switch {
		case cfg.Dir == "":
			return exit.Usagef(cmd, "--to is missing; want a new or empty directory")
		case cfg.Standby && (*failover || cfg.Target != postgres.Target{}):
			return exit.Usagef(cmd, "--standby excludes --failover and targets such as --target-time: a standby never ends its recovery")
		case *failover && connect.OfflineURL(cmd) != "":
			return exit.Usagef(cmd, "--failover needs a server: a read of the bucket alone cannot fence")
		case f.Changed("backup") && cfg.Backup == "":
			return exit.Usagef(cmd, "--backup is empty; want an ID that wpd pg backups lists")
		case f.Changed("synchronous-standby-names") && !*failover:
			return exit.Usagef(cmd, "--synchronous-standby-names needs --failover: a copy waits for no standby")
		case f.Changed("synchronous-standby-names"):
			cfg.StandbyNames = standbyNames
		}
		if cfg.Tablespaces, err = tablespaces(); err != nil {
			return err
		}
		program, err := os.Executable()
		if err != nil {
			return err
		}
		show, clear := pgProgress(cmd, "restoring")
		cfg.Name = args[0]
		cfg.Progress = show
		cfg.Logger = pgLogger(cmd)
		cfg.EndCommand = output.ShellWords(program, "pg", "end-recovery")
		if cfg.FetchCommand, err = pgFetchCommand(cmd, program, cfg, *failover); err != nil {
			return err
		}
		return withPGSource(cmd, func(ctx context.Context, source postgres.Source, c *wpd.Client) error {
			if *failover {
				cfg.Failover = c
			}
			r, err := postgres.Restore(ctx, source, cfg)
			clear()
			if err != nil {
				return err
			}
			if c == nil {
				cfg.Logger.Warn("the bucket alone lacks WAL that is only in the nodes' journals; PostgreSQL needs this process's credentials for the bucket")
			} else if os.Getenv("WPD_TOKEN") != "" && !f.Changed("token-file") {
				cfg.Logger.Warn("the token is not written to the directory: start PostgreSQL with WPD_TOKEN set")
			}
			return output.Result(cmd, r, func(w io.Writer, ink output.Ink) error { return printPGRestored(w, ink, r) })
		})
	})
}

func printPGRestored(w io.Writer, ink output.Ink, r *postgres.Restored) error {
	fields := [][2]string{{"backup", r.Backup.ID + ", " + output.Size(r.Backup.Bytes)}}
	if r.Backup.Parent != "" {
		fields[0][1] += ", an increment to " + r.Backup.Parent
	}
	if len(r.Damaged) > 0 {
		fields = append(fields, [2]string{"damaged", ink.Red(strings.Join(r.Damaged, ", ")) + "; an older backup was used"})
	}
	for _, t := range r.Tablespaces {
		fields = append(fields, [2]string{"tablespace", fmt.Sprintf("%d in %s", t.OID, t.Path)})
	}
	fields = append(fields, [2]string{"WAL", fmt.Sprintf("stored up to %v on timeline %d", r.WALEnd, r.Timeline)})
	if !r.LastCommit.IsZero() {
		fields = append(fields, [2]string{"last commit", pgStamp(r.LastCommit)})
	}
	for _, name := range slices.Sorted(maps.Keys(r.Kept)) {
		fields = append(fields, [2]string{"kept", name + " = " + r.Kept[name]})
	}
	next := output.ShellWords(r.Start...)
	if r.Fenced {
		fields = append(fields, [2]string{"commits", "wait for " + cmp.Or(r.StandbyNames, "no standby")})
		next += ", and point wpd pg receive at it"
	} else {
		fields = append(fields, [2]string{"copy", "it waits for no standby, archives no WAL, and runs no logical subscriptions"})
	}
	return output.Fields(w, ink, append(fields, [2]string{"next", next}))
}

// pgTarget reads the flags that say where recovery stops.
func pgTarget(cmd *cobra.Command) (t postgres.Target, err error) {
	// restorePointBytesMax is PostgreSQL's limit, and firstXID is the first ID that it gives to a transaction.
	const restorePointBytesMax, firstXID = 63, 3
	f := cmd.Flags()
	value := func(name string) string { return f.Lookup(name).Value.String() }
	given := slices.DeleteFunc([]string{"target-time", "target-lsn", "target-name", "target-xid", "target-immediate"}, func(name string) bool {
		return !f.Changed(name) || name == "target-immediate" && value(name) == "false"
	})
	if len(given) == 0 {
		return t, nil
	} else if len(given) > 1 {
		return t, exit.Usagef(cmd, "--%s and --%s exclude each other", given[0], given[1])
	}
	switch name := given[0]; name {
	case "target-time":
		t.Time, err = cmdline.ParseTime(value(name), time.Now())
		cmdline.SayZone(cmd, name)
	case "target-lsn":
		t.Position, err = postgres.ParsePosition(value(name))
		t.Position = max(t.Position, 1) // 0 would mean no target
	case "target-name":
		t.Name = value(name)
		if t.Name == "" || len(t.Name) > restorePointBytesMax {
			err = fmt.Errorf("the name has %d bytes; want 1 to %d", len(t.Name), restorePointBytesMax)
		}
	case "target-xid":
		xid, _ := f.GetUint64(name) // the flag has this type
		t.XID = postgres.XID(xid)
		if uint32(xid) < firstXID {
			err = fmt.Errorf("%d is no transaction's ID; want one such as pg_current_xact_id() returns", xid)
		}
	case "target-immediate":
		t.Immediate = true
	}
	if err != nil {
		return t, exit.Usagef(cmd, "--%s: %v", given[0], err)
	}
	return t, nil
}

// addTablespaceMapFlag returns a function that reads the flag.
func addTablespaceMapFlag(cmd *cobra.Command) func() (postgres.TablespaceMap, error) {
	pairs := cmd.Flags().StringArray("tablespace-map", nil, "put the tablespace of directory OLD into NEW, as `OLD=NEW`; repeatable; write \\= for an = in a path")
	return func() (postgres.TablespaceMap, error) {
		all := postgres.TablespaceMap{}
		for _, pair := range *pairs {
			paths := strings.Split(strings.ReplaceAll(pair, `\=`, "\x00"), "=")
			if len(paths) != 2 || !filepath.IsAbs(paths[0]) || paths[1] == "" {
				return nil, exit.Usagef(cmd, "--tablespace-map is %q; want OLD=NEW, where OLD is the absolute path that the original used", pair)
			}
			old := filepath.Clean(strings.ReplaceAll(paths[0], "\x00", "="))
			dir, err := filepath.Abs(strings.ReplaceAll(paths[1], "\x00", "="))
			if err != nil {
				return nil, err
			}
			if all[old] != "" || slices.Contains(slices.Collect(maps.Values(all)), dir) {
				return nil, exit.Usagef(cmd, "--tablespace-map %s repeats a directory; want one NEW for each OLD", pair)
			}
			all[old] = dir
		}
		return all, nil
	}
}

// pgFetchCommand returns the command that reaches the same logs from PostgreSQL's working directory.
func pgFetchCommand(cmd *cobra.Command, program string, cfg postgres.RestoreConfig, successor bool) (_ string, err error) {
	wait := "1m"
	if cfg.Standby {
		wait = "365d" // a failure would shut the standby down
	}
	args := []string{program, "pg", "fetch", "--wait", wait, "--prefetch-dir", postgres.PrefetchDir}
	if cfg.AcceptGap {
		args = append(args, "--accept-gap")
	}
	placement := "own"
	if successor {
		placement = "reuse"
	}
	args = append(args, "--tablespaces", placement)
	escape := strings.NewReplacer("=", `\=`).Replace
	for _, old := range slices.Sorted(maps.Keys(cfg.Tablespaces)) {
		args = append(args, "--tablespace-map", escape(old)+"="+escape(cfg.Tablespaces[old]))
	}
	var target []string
	if bucket, _ := cmd.Flags().GetString("bucket"); bucket != "" {
		keys, err := connect.UsableKeys(cmd.Context(), cmd)
		if err != nil {
			return "", err
		}
		dataDir, _ := cmd.Flags().GetString("data-dir")
		journalDir, _ := cmd.Flags().GetString("journal-dir")
		for _, flag := range [][]string{
			{"--bucket", bucket}, {"--data-dir", dataDir}, {"--journal-dir", journalDir},
			{"--key-store", keys.KeyStore}, {"--master-key-file", keys.MasterKeyFile}, {"--master-key-url", keys.MasterKeyURL},
		} {
			if flag[1] != "" {
				target = append(target, flag...)
			}
		}
		at, err := connect.At(cmd)
		if err != nil {
			return "", err
		}
		if !at.IsZero() {
			target = append(target, "--at", at.UTC().Format(time.RFC3339Nano))
		}
	} else {
		t, err := connect.TargetOf(cmd)
		if err != nil {
			return "", err
		}
		target = t.Flags()
	}
	for i := range len(target) - 1 {
		switch target[i] {
		case "--tls-ca", "--tls-cert", "--tls-key", "--token-file", "--data-dir", "--journal-dir", "--master-key-file":
			if target[i+1], err = filepath.Abs(target[i+1]); err != nil {
				return "", err
			}
		}
	}
	return output.ShellWords(append(append(args, target...), "--", cfg.Name)...), nil
}

func newPGFetchCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "fetch NAME FILE PATH",
		Short: "Write a WAL file; this is PostgreSQL's restore_command",
		Long: `Write a WAL segment or a timeline's history file to PATH. The last segment is padded with
zeros. wpd pg restore sets this command up as the restore_command. With --tablespaces, it
takes the path out of each CREATE TABLESPACE in the WAL, and links another directory itself.

PostgreSQL takes an ordinary failure of that command for the end of the WAL, and opens
without the remaining commits. So the exit codes differ from those of other commands:
  1    the file provably does not exist
  200  any other failure, also wrong usage; PostgreSQL then stops`,
		Example:     `  wpd pg fetch shop 000000010000000000000003 /tmp/000000010000000000000003`,
		Args:        cobra.ExactArgs(3),
		Annotations: map[string]string{exit.FailureCode: "200"},
	}
	var cfg postgres.FetchConfig
	f := cmd.Flags()
	f.StringVar(&cfg.PrefetchDir, "prefetch-dir", "", "read up to 256 MiB ahead into this `directory`, which must serve one NAME only")
	f.BoolVar(&cfg.AcceptGap, "accept-gap", false, "take a gap for the end of the WAL")
	wait := f.Duration("wait", 0, "keep trying for this long while wpd is unavailable")
	placement := f.String("tablespaces", "", "where a tablespace that the WAL creates goes: own (into the working directory) or reuse (its original path if that is empty; the default when PostgreSQL calls)")
	cmdline.CompleteValues(cmd, "tablespaces", "own", "reuse")
	tablespaces := addTablespaceMapFlag(cmd)
	connect.AddBucketAtFlag(cmd)
	return pgCommand(cmd, func(args []string) error {
		debug.SetTraceback("crash") // a panic then ends in SIGABRT, not in exit code 2
		cfg.Name, cfg.File, cfg.Path = args[0], args[1], args[2]
		// Only a recovering server asks for this path. An older restore, or the administrator, wrote its command.
		if *placement == "" && cfg.Path == "pg_wal/RECOVERYXLOG" {
			*placement = "reuse"
		}
		switch mapping, err := tablespaces(); {
		case err != nil:
			return err
		case *placement == "own" || *placement == "reuse":
			cfg.Tablespaces = &postgres.NewTablespaces{Map: mapping, Reuse: *placement == "reuse", Logger: pgLogger(cmd)}
			if cfg.Tablespaces.DataDir, err = os.Getwd(); err != nil {
				return err
			}
		case *placement != "" || len(mapping) > 0:
			return exit.Usagef(cmd, "--tablespaces is %q; want own or reuse", *placement)
		}
		if taken, err := postgres.TakePrefetched(cfg); taken || err != nil {
			return err
		}
		for deadline := time.Now().Add(*wait); ; {
			err := withPGSource(cmd, func(ctx context.Context, source postgres.Source, _ *wpd.Client) error {
				return postgres.Fetch(ctx, source, cfg)
			})
			if errors.Is(err, postgres.ErrNoFile) {
				return &exit.QuietError{Code: 1}
			}
			if code, _ := exit.Classify(err); code != exit.Unavailable || time.Now().After(deadline) {
				return err
			}
			pgLogger(cmd).Warn("wpd pg fetch waits for wpd", "file", cfg.File, "error", err)
			if retry.Sleep(cmd.Context(), time.Second) != nil {
				return err
			}
		}
	})
}

func newPGEndRecoveryCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "end-recovery",
		Short:  "Remove the recovery settings from the working directory; this is PostgreSQL's recovery_end_command",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE:   func(*cobra.Command, []string) error { return postgres.EndRecovery(".") },
	}
}
