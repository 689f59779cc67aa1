package pgcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/cli/warn"
	"github.com/wpd-io/wpd/internal/tools/postgres"
)

func newPGBackupCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup NAME",
		Short: "Store a base backup",
		Long: `Store a compressed base backup of a running server, after an immediate checkpoint.
wpd pg receive must be running: the backup counts only once the WAL up to its end is in
the bucket, and is proven to be this server's. An interrupted backup is never used. It is
removed at once, or else by the next backup.

--incremental needs PostgreSQL 17 or newer, with summarize_wal = on since the last backup.`,
		Example: `  wpd pg backup shop --dsn 'host=db1 user=wpd'
  PGHOST=db1 PGUSER=wpd wpd pg backup shop --incremental -o json`,
	}
	var cfg postgres.BackupConfig
	f, dsn := cmd.Flags(), addDSNFlag(cmd)
	f.BoolVar(&cfg.Log.Encrypt, "encrypt", false, "encrypt this backup, even if the database's other logs are not encrypted")
	f.BoolVar(&cfg.Incremental, "incremental", false, "store only what has changed since the newest backup")
	f.BoolVar(&cfg.AcceptBadPages, "accept-bad-pages", false, "store the backup although pages have wrong checksums, and report them")
	return pgCommand(cmd, func(args []string) (err error) {
		show, clear := pgProgress(cmd, "backing up")
		cfg.Name, cfg.Progress, cfg.Logger = args[0], show, pgLogger(cmd)
		if cfg.DSN, err = postgres.ParseDSN(*dsn); err != nil {
			return err
		}
		return connect.WithClient(cmd, func(ctx context.Context, c *wpd.Client) error {
			b, err := postgres.TakeBackup(ctx, c, cfg)
			if clear(); err != nil {
				return err
			}
			return output.Result(cmd, b, func(w io.Writer, ink output.Ink) error {
				text := fmt.Sprintf("stored backup %s: %s in %s, consistent at %v on timeline %d", b.ID, output.Size(b.Bytes), output.Size(b.Stored), b.End, b.Timeline)
				if b.Parent != "" {
					text += ", as an increment to " + b.Parent
				}
				for _, warning := range b.BadPages {
					text += "\n" + ink.Red(warning)
				}
				_, err := fmt.Fprintln(w, text)
				return err
			})
		})
	})
}

func newPGBackupsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backups NAME",
		Short: "List the base backups",
		Long: `List a database's backups, oldest first. An increment names the backup that it builds on.
--bucket without --data-dir reads the bucket alone.`,
		Example: `  wpd pg backups shop
  wpd pg backups shop -o json | jq -r 'last.id'`,
	}
	connect.AddBucketAtFlag(cmd)
	return pgCommand(cmd, func(args []string) error {
		return withPGSource(cmd, func(ctx context.Context, source postgres.Source, _ *wpd.Client) error {
			s, err := postgres.ReadStatus(ctx, source, false, args[0], nil)
			if err != nil {
				return err
			}
			return output.Result(cmd, s.Backups, func(w io.Writer, ink output.Ink) error {
				var rows [][]string
				for _, b := range s.Backups {
					if b.Problem == "" && len(b.BadPages) > 0 {
						b.Problem = "pages with wrong checksums"
					}
					rows = append(rows, []string{b.ID, cmp.Or(b.Parent, "-"), b.Finished.Format(time.RFC3339), fmt.Sprint(b.Timeline), b.End.String(),
						output.Size(b.Bytes), output.Size(b.Stored), fmt.Sprint(len(b.Tablespaces)), cmp.Or(b.Problem, "-")})
				}
				return output.Table(w, ink, []output.Column{{Title: "BACKUP", Left: true}, {Title: "INCREMENT TO", Left: true}, {Title: "FINISHED", Left: true}, {Title: "TIMELINE"},
					{Title: "END"}, {Title: "SIZE"}, {Title: "STORED"}, {Title: "TABLESPACES"}, {Title: "PROBLEM", Left: true}}, rows)
			})
		})
	})
}

func newPGExpireCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "expire NAME {--keep N | --keep-for TIME}",
		Short: "Remove older backups and their WAL",
		Long: `Keep the newest N backups that can be restored and lead to the newest timeline, or those
that restore any moment of the last TIME. With both flags, keep what either asks for. The
backups that an increment builds on stay with it. Remove older backups, the WAL before the
oldest one left, and unfinished backups that have been idle for an hour. Garbage collection
then frees the space. This cannot be undone, so try it with --dry-run first.

Before it removes a backup, expire reads a newer one in full. A damaged one does not count.
After a failover it keeps all backups until a receiver has reached the successor.
After a pause of the backups or a jump of the clock, the window of --keep-for stands still
until backups have been taken again for as long, and at most for TIME.`,
		Example: `  wpd pg expire shop --keep 7
  wpd pg expire shop --keep-for 30d --dry-run`,
	}
	var cfg postgres.ExpireConfig
	f := cmd.Flags()
	f.IntVar(&cfg.Keep, "keep", 0, "how many backups to keep, 1 or more")
	f.Var((*cmdline.Duration)(&cfg.KeepFor), "keep-for", "keep what restores any moment of this window, such as 30d")
	warn.AddDryRunFlag(cmd)
	return pgCommand(cmd, func(args []string) error {
		switch {
		case f.Changed("keep-for") && cfg.KeepFor == 0:
			return exit.Usagef(cmd, "--keep-for is 0; want a window of time, such as 30d")
		case cfg.Keep < 1 && (f.Changed("keep") || cfg.KeepFor == 0):
			return exit.Usagef(cmd, "--keep is missing or below 1; want the number of backups to keep, or --keep-for")
		}
		show, clear := pgProgress(cmd, "reading a backup")
		cfg.Name, cfg.Progress, cfg.Logger = args[0], show, pgLogger(cmd)
		if warn.DryRun(cmd) {
			return planExpiry(cmd, cfg, clear)
		}
		return connect.WithClient(cmd, func(ctx context.Context, c *wpd.Client) error {
			r, err := postgres.Expire(ctx, c, cfg)
			clear()
			if err != nil {
				return err
			}
			return output.Result(cmd, r, func(w io.Writer, ink output.Ink) error {
				return output.Fields(w, ink, expiredFields(r, ink, "kept", "removed"))
			})
		})
	})
}

// expiredFields are the lines of wpd pg expire. kept and removed are the labels of the backups.
func expiredFields(r *postgres.Expired, ink output.Ink, kept, removed string) [][2]string {
	list := func(ids []string) string {
		if len(ids) == 0 {
			return "no backup"
		}
		return strings.Join(ids, ", ")
	}
	fields := [][2]string{{kept, list(r.Kept)}, {removed, list(r.Removed)}, {"WAL", "kept from " + r.WALFrom.String()}}
	if len(r.Damaged) > 0 {
		fields = append(fields, [2]string{"damaged", ink.Red(list(r.Damaged)) + "; take a full backup"})
	}
	return fields
}
