package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/postgres"
	"github.com/wpd-io/wpd/internal/retry"
)

func newPGRestoreCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore NAME --to DIR",
		Short: "Make a data directory that recovers to the last commit",
		Long: `Unpack the newest suitable backup, and set the directory up to recover when PostgreSQL
starts in it. Run this as PostgreSQL's user. The server will call wpd pg fetch with this
program's path and these connection flags.

Without --failover the result is a copy. Nothing is fenced, its commits wait for no
standby, and it cannot write to the logs of NAME. With --failover the old primary is fenced
first, and its commits wait from then on. Only the new server can continue NAME.

--bucket without --data-dir reads the bucket alone. That cannot fence, and lacks WAL that
was only in journals: about the last second's.`,
		Example: `  wpd pg restore shop --to /var/lib/postgresql/trial
  wpd pg restore shop --to /var/lib/postgresql/data --failover
  wpd pg restore shop --to /tmp/before --target-time 2030-05-01T09:00:00Z
  wpd pg restore shop --to /var/lib/postgresql/data --bucket s3://our-wal`,
	}
	var cfg postgres.RestoreConfig
	f := cmd.Flags()
	f.StringVar(&cfg.Dir, "to", "", "the data `directory` to make; it must be missing or empty")
	at := f.String("target-time", "", "recover the commits up to this `time`: "+cmdline.TimeForms)
	lsn := f.String("target-lsn", "", "recover up to this WAL `position`, such as 0/16B3748")
	f.Uint32Var(&cfg.TargetTimeline, "target-timeline", 0, "follow this timeline (default: the newest)")
	f.BoolVar(&cfg.Standby, "standby", false, "make a read-only standby that keeps following")
	failover := f.Bool("failover", false, "fence the old primary, and make its successor")
	f.BoolVar(&cfg.AcceptGap, "accept-gap", false, "if the WAL has a gap, end recovery there and lose the later commits")
	return pgCommand(cmd, func(args []string) (err error) {
		switch {
		case cfg.Dir == "":
			return exit.Usagef(cmd, "--to is missing; want a new or empty directory")
		case f.Changed("target-time") && f.Changed("target-lsn"):
			return exit.Usagef(cmd, "--target-time and --target-lsn exclude each other")
		case cfg.Standby && (*failover || f.Changed("target-time") || f.Changed("target-lsn")):
			return exit.Usagef(cmd, "--standby excludes --failover, --target-time and --target-lsn: a standby never ends its recovery")
		case *failover && offlineBucket(cmd) != "":
			return exit.Usagef(cmd, "--failover needs a server: a read of the bucket alone cannot fence")
		case f.Changed("target-time"):
			if cfg.TargetTime, err = cmdline.ParseTime(*at, time.Now()); err != nil {
				return exit.Usagef(cmd, "--target-time: %v", err)
			}
			cmdline.SayZone(cmd, "target-time")
		case f.Changed("target-lsn"):
			if cfg.TargetPosition, err = postgres.ParsePosition(*lsn); err != nil {
				return exit.Usagef(cmd, "--target-lsn: %v", err)
			}
			cfg.TargetPosition = max(cfg.TargetPosition, 1) // 0 would mean no target
		}
		show, clear := pgProgress(cmd, "restoring")
		cfg.Name, cfg.Progress, cfg.Logger = args[0], show, pgLogger(cmd)
		if cfg.FetchCommand, err = pgFetchCommand(cmd, cfg); err != nil {
			return err
		}
		return withPGSource(cmd, func(ctx context.Context, source postgres.Source, c *wpd.Client) error {
			if *failover {
				cfg.Failover = c
			}
			r, err := postgres.Restore(ctx, source, cfg)
			if clear(); err != nil {
				return err
			}
			if c == nil {
				cfg.Logger.Warn("the bucket alone lacks WAL that is only in the nodes' journals; PostgreSQL needs this process's credentials for the bucket")
			} else if os.Getenv("WPD_TOKEN") != "" && !f.Changed("token-file") {
				cfg.Logger.Warn("the token is not written to the directory: start PostgreSQL with WPD_TOKEN set")
			}
			return output.Result(cmd, r, func(w io.Writer, ink output.Ink) error {
				next := output.ShellWords("pg_ctl", "-D", cfg.Dir, "start")
				if r.Fenced {
					next += ", and point wpd pg receive at it"
				}
				return output.Fields(w, ink, [][2]string{
					{"backup", r.Backup.ID + ", " + output.Size(r.Backup.Bytes)},
					{"WAL", fmt.Sprintf("stored up to %v on timeline %d", r.WALEnd, r.Timeline)},
					{"next", next},
				})
			})
		})
	})
}

// pgFetchCommand returns the command that reaches the same logs from PostgreSQL's working directory.
func pgFetchCommand(cmd *cobra.Command, cfg postgres.RestoreConfig) (string, error) {
	program, err := os.Executable()
	if err != nil {
		return "", err
	}
	wait := "1m"
	if cfg.Standby {
		wait = "365d" // a failure would shut the standby down
	}
	args := []string{program, "pg", "fetch", "--wait", wait, "--prefetch-dir", postgres.PrefetchDir}
	if cfg.AcceptGap {
		args = append(args, "--accept-gap")
	}
	var target []string
	if bucket, _ := cmd.Flags().GetString("bucket"); bucket != "" {
		keys, err := connect.KeysOf(cmd)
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
zeros. wpd pg restore sets this command up as the restore_command.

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
	return pgCommand(cmd, func(args []string) error {
		debug.SetTraceback("crash") // a panic then ends in SIGABRT, not in exit code 2
		cfg.Name, cfg.File, cfg.Path = args[0], args[1], args[2]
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
