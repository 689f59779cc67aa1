package pgcmd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/logconfig"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/telemetry"
	"github.com/wpd-io/wpd/internal/tools/postgres"
	"github.com/wpd-io/wpd/wal/offline"
)

// pgNameBytesMax leaves room for the names of a database's logs.
const pgNameBytesMax = 200

// NewCommand returns wpd pg.
func NewCommand() *cobra.Command {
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
	cmd.AddCommand(newPGReceiveCommand(), newPGBackupCommand(), newPGRestoreCommand(), newPGFetchCommand(), newPGStatusCommand(), newPGVerifyCommand(), newPGExpireCommand())
	cmd.AddCommand(newPGBackupsCommand(), newPGEndRecoveryCommand())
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
	if url := connect.OfflineURL(cmd); url != "" {
		return connect.WithOfflineBucket(cmd, url, output.NewProgress(cmd), func(ctx context.Context, b *offline.Bucket) error {
			warn := sync.OnceFunc(func() {
				pgLogger(cmd).Warn("the newest acknowledged WAL may be missing, because it may be only in journals; to include it, give the --addr of a running node")
			})
			return f(ctx, postgres.BucketSource(b, warn), nil)
		})
	}
	return connect.WithClient(cmd, func(ctx context.Context, c *wpd.Client) error { return f(ctx, postgres.ClientSource(c), c) })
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
		if time.Since(said) >= output.ProgressEvery {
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
with the same NAME stands by until the slot is free. One with another NAME needs its own
standby name: add application_name=other to --dsn.

If the database is new in this wpd cluster, or the cluster was recovered or converted, a slot
that the server has already may be that of another cluster. The receiver is then refused,
unless it has its own slot and standby name, or --take-over.

While no receiver runs, synchronous commits wait, and the slot keeps WAL on the server.
The exit code is 4 for a server that is fenced, belongs to another database or has other
WAL than is stored, and for a slot or standby name that is taken. It is 7 for a gap in the WAL,
and 9 for a missing privilege.`,
		Example: `  wpd pg receive shop --dsn 'host=db1 user=wpd'
  wpd pg receive shop --dsn 'host=db1,db2 user=wpd target_session_attrs=primary' --metrics-listen 127.0.0.1:7075`,
	}
	var cfg postgres.ReceiveConfig
	f := cmd.Flags()
	dsn := addDSNFlag(cmd)
	durability := logconfig.DurabilityFlag{Durability: wpd.DurabilityJournal}
	f.StringVar(&cfg.Slot, "slot", "", "name of the replication slot (default: wpd_NAME)")
	f.BoolVar(&cfg.TakeOver, "take-over", false, "use the slot and the standby name, although they may be another wpd cluster's")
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
		cfg.Name = args[0]
		cfg.Log.Durability = durability.Durability
		cfg.Logger = pgLogger(cmd)
		cfg.Metrics = postgres.NewMetrics(registry, args[0])
		if *listen != "" {
			stop, err := telemetry.ServeMetrics(*listen, cfg.Logger, registry)
			if err != nil {
				return exit.UsageError(cmd, fmt.Errorf("--metrics-listen: %w", err))
			}
			defer stop()
		}
		return connect.WithClient(cmd, func(ctx context.Context, c *wpd.Client) error {
			if err := postgres.Receive(ctx, c, cfg); err != nil || cmd.Context().Err() != nil {
				return err
			}
			return ctx.Err() // --timeout
		})
	})
}
