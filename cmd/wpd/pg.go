package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/postgres"
	"github.com/wpd-io/wpd/wal/offline"
)

// pgNameBytesMax leaves room for the names of a database's logs.
const pgNameBytesMax = 200

func newPGCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "pg",
		Short: "Keep PostgreSQL's commits and backups, and restore them",
		Long: `Keep the WAL and the base backups of an unmodified PostgreSQL 15 or newer. With
synchronous_standby_names = 'wpd', a commit returns only once wpd has stored it, so it
survives the loss of the database's machine.

NAME stands for one PostgreSQL cluster and its successors. Its logs are below NAME/.
--dsn takes what libpq takes. The PG* variables, ~/.pgpass and service files apply.`,
		Example: `  wpd pg receive shop --dsn 'host=db1 user=wpd'
  wpd pg backup shop --dsn 'host=db1 user=wpd'
  wpd pg restore shop --to /var/lib/postgresql/trial`,
		Args: cmdline.KnownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newPGReceiveCommand(), newPGBackupCommand(), newPGRestoreCommand(), newPGFetchCommand(), newPGStatusCommand(), newPGExpireCommand())
	return cmd
}

// pgCommand is a command about the database that its first argument names.
func pgCommand(cmd *cobra.Command, run func(args []string) error) *cobra.Command {
	if cmd.Args == nil {
		cmd.Args, cmd.ValidArgsFunction = cobra.ExactArgs(1), cobra.NoFileCompletions
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := fsm.CheckName(args[0]); err != nil {
			return exit.UsageError(cmd, err)
		}
		if len(args[0]) > pgNameBytesMax {
			return exit.Usagef(cmd, "NAME has %d bytes; want at most %d", len(args[0]), pgNameBytesMax)
		}
		err := run(args)
		e, ok := errors.AsType[*postgres.Error](err)
		if ok && e.Try != "" {
			err = exit.Advise(err, e.Try)
		}
		switch {
		case errors.Is(err, postgres.ErrGap):
			return exit.WithCode(exit.DataLoss, err)
		case errors.Is(err, postgres.ErrConflict):
			return exit.WithCode(exit.Conflict, err)
		}
		return err
	}
	connect.AddFlags(cmd)
	connect.AddKeyFlags(cmd)
	return cmd
}

func addDSNFlag(cmd *cobra.Command) *string {
	return cmd.Flags().String("dsn", "", "PostgreSQL's connection string or URL; keep the password in ~/.pgpass (default: the PG* variables)")
}

// withPGSource calls f with the logs of a server, or of a bucket alone. Then the client is nil.
func withPGSource(cmd *cobra.Command, f func(context.Context, postgres.Source, *wpd.Client) error) error {
	if url := offlineBucket(cmd); url != "" {
		return withOfflineBucket(cmd, url, output.NewProgress(cmd), func(ctx context.Context, b *offline.Bucket) error {
			return f(ctx, postgres.BucketSource(b), nil)
		})
	}
	return withClient(cmd, func(ctx context.Context, c *wpd.Client) error { return f(ctx, postgres.ClientSource(c), c) })
}

func pgLogger(cmd *cobra.Command) *slog.Logger {
	if output.WantsObjects(cmd) {
		return slog.New(slog.NewJSONHandler(cmd.ErrOrStderr(), nil))
	}
	return slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil))
}

// pgProgress returns a function that shows how far a copy is, and one that removes the line.
func pgProgress(cmd *cobra.Command, doing string) (show func(done, total int64), clear func()) {
	say := output.NewProgress(cmd)
	var said time.Time
	return func(done, total int64) {
		if time.Since(said) >= backupProgressEvery {
			said = time.Now()
			say.Say("%s: %s of %s", doing, output.Size(done), output.Size(total))
		}
	}, say.Clear
}

func newPGReceiveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "receive NAME",
		Short: "Store a server's WAL, as its synchronous standby",
		Long: `Stream a server's WAL into logs until interrupted. The receiver connects as the standby
"wpd", on a physical slot that it creates, and confirms WAL only after wpd has
acknowledged it. It follows timeline switches and reconnects by itself. A second receiver
with the same NAME stands by until the slot is free.

While no receiver runs, synchronous commits wait, and the slot keeps WAL on the server.
The exit code is 4 for a server that is fenced or belongs to another database, 7 for a
gap in the WAL, and 9 for a missing privilege.`,
		Example: `  wpd pg receive shop --dsn 'host=db1 user=wpd'
  wpd pg receive shop --dsn 'host=db1,db2 user=wpd target_session_attrs=primary' --metrics-listen 127.0.0.1:7075`,
	}
	var cfg postgres.ReceiveConfig
	f, dsn, durability := cmd.Flags(), addDSNFlag(cmd), durabilityFlag{wpd.DurabilityJournal}
	f.StringVar(&cfg.Slot, "slot", "", "name of the replication slot (default: wpd_NAME)")
	f.Var(&durability, "durability", "of the WAL logs that the receiver creates: journal or bucket")
	cmdline.CompleteValues(cmd, "durability", "journal", "bucket")
	f.BoolVar(&cfg.AcceptGap, "accept-gap", false, "go on although the server has removed WAL that is not stored; take a new backup then")
	f.BoolVar(&cfg.Log.Encrypt, "encrypt", false, "encrypt all logs of a new database, also its later backups; the nodes need --key-store")
	listen := f.String("metrics-listen", "", "serve Prometheus metrics at /metrics on this `address`, without TLS or tokens")
	return pgCommand(cmd, func(args []string) (err error) {
		if cfg.DSN, err = postgres.ParseDSN(*dsn); err != nil {
			return err
		}
		registry := prometheus.NewRegistry()
		cfg.Name, cfg.Log.Durability, cfg.Logger, cfg.Metrics = args[0], durability.Durability, pgLogger(cmd), postgres.NewMetrics(registry, args[0])
		if *listen != "" {
			stop, err := servePGMetrics(*listen, registry, cfg.Logger)
			if err != nil {
				return exit.UsageError(cmd, fmt.Errorf("--metrics-listen: %w", err))
			}
			defer stop()
		}
		return withClient(cmd, func(ctx context.Context, c *wpd.Client) error {
			if err := postgres.Receive(ctx, c, cfg); err != nil || cmd.Context().Err() != nil {
				return err
			}
			return ctx.Err() // --timeout
		})
	})
}

func servePGMetrics(addr string, registry *prometheus.Registry, logger *slog.Logger) (stop func(), err error) {
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	registry.MustRegister(collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	server := &http.Server{Handler: mux, ReadTimeout: 10 * time.Second, WriteTimeout: 10 * time.Second}
	logger.Info("serving metrics", "url", "http://"+listener.Addr().String()+"/metrics")
	go func() {
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			logger.Error("metrics are no longer served", "error", err)
		}
	}()
	return func() { _ = server.Close() }, nil // the process is ending
}

func newPGBackupCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup NAME",
		Short: "Store a base backup",
		Long: `Store a compressed base backup of a running server, after an immediate checkpoint.
wpd pg receive must be running: the backup counts only once the WAL up to its end is in
the bucket. An interrupted backup is never used. It is removed at once, or else by the
next backup. A server with tablespaces is refused.`,
		Example: `  wpd pg backup shop --dsn 'host=db1 user=wpd'
  PGHOST=db1 PGUSER=wpd wpd pg backup shop -o json`,
	}
	dsn := addDSNFlag(cmd)
	encrypt := cmd.Flags().Bool("encrypt", false, "encrypt this backup, even if the database's other logs are not encrypted")
	return pgCommand(cmd, func(args []string) (err error) {
		show, clear := pgProgress(cmd, "backing up")
		cfg := postgres.BackupConfig{Name: args[0], Log: wpd.LogConfig{Encrypt: *encrypt}, Progress: show, Logger: pgLogger(cmd)}
		if cfg.DSN, err = postgres.ParseDSN(*dsn); err != nil {
			return err
		}
		return withClient(cmd, func(ctx context.Context, c *wpd.Client) error {
			b, err := postgres.TakeBackup(ctx, c, cfg)
			if clear(); err != nil {
				return err
			}
			return output.Result(cmd, b, func(w io.Writer, _ output.Ink) error {
				_, err := fmt.Fprintf(w, "stored backup %s: %s in %s, consistent at %v on timeline %d\n", b.ID, output.Size(b.Bytes), output.Size(b.Stored), b.End, b.Timeline)
				return err
			})
		})
	})
}

func newPGExpireCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "expire NAME --keep N",
		Short: "Remove older backups and their WAL",
		Long: `Keep the newest N backups that can be restored and lead to the newest timeline. Remove
older ones, the WAL before the oldest backup left, and unfinished backups that have been
idle for an hour. Garbage collection then frees the space.`,
		Example: `  wpd pg expire shop --keep 7`,
	}
	keep := cmd.Flags().Int("keep", 0, "how many backups to keep, 1 or more")
	return pgCommand(cmd, func(args []string) error {
		if *keep < 1 {
			return exit.Usagef(cmd, "--keep is missing or below 1; want the number of backups to keep")
		}
		return withClient(cmd, func(ctx context.Context, c *wpd.Client) error {
			r, err := postgres.Expire(ctx, c, args[0], *keep)
			if err != nil {
				return err
			}
			list := func(ids []string) string {
				if len(ids) == 0 {
					return "no backup"
				}
				return strings.Join(ids, ", ")
			}
			return output.Result(cmd, r, func(w io.Writer, ink output.Ink) error {
				return output.Fields(w, ink, [][2]string{{"kept", list(r.Kept)}, {"removed", list(r.Removed)}, {"WAL", "kept from " + r.WALFrom.String()}})
			})
		})
	})
}
