package exportcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/tools/export"
	"github.com/wpd-io/wpd/wal/offline"
)

// inferColumns is the value of --json-columns without a list.
const inferColumns = "*"

// exportCommand is what the flags of wpd export and wpd topic export say.
type exportCommand struct {
	to, format, columns string
	from, where         string
	start               cmdline.Place // what from says
	follow, skipLost    bool
	acceptRecovery      bool
	strict              bool
	interval            time.Duration

	held         *wpd.OpenTransactionError // a transaction that began before a strict run, and holds it back
	heldInBucket bool                      // it was found without a node
}

// NewCommand returns wpd export.
func NewCommand() *cobra.Command {
	var c exportCommand
	cmd := &cobra.Command{
		Use:   "export LOG --to DIR|URL",
		Short: "Export a log to Parquet files",
		Long: `Write the entries of a log to Parquet files, for DuckDB, Spark or Trino. The files
have the columns lsn, time, headers and data, and are named
day=YYYY-MM-DD/FIRST-LAST.parquet, by the day in UTC and their LSNs.

The destination must be empty, or hold an earlier export of this log. A run adds exactly
what is missing there, also after a crash or beside another run. A file appears whole or
not at all. With --follow, the command adds new entries every --flush-interval. When it
is interrupted, it exports what has arrived and ends.

--json-columns adds typed columns from entries that are JSON objects. Without a list, it
infers one for each top-level field of the oldest and newest entries. A list has items
[NAME=]FIELD[:TYPE]. FIELD may be nested, as in user.id. TYPE is string, int, float, bool,
time or json, and is inferred if left out. A value of another type becomes null.
Such values, inexact ones and fields that no entry has give warnings, and the counts cover
all runs; data always has the whole entry. The first run fixes a destination's columns.

--where exports only the entries that match, as in wpd read. Every run for a destination
must give the same expression.

A run exports what is left, and fails if entries were trimmed or lost before it read them.
Lost entries give exit code 7, and are added after a repair. If an interrupted run had
begun their file, the export stops there, unless --skip-lost is given.

With --bucket and without --data-dir, the command reads the bucket directly, as wpd read does.`,
		Example: `  wpd export orders --to orders-export --json-columns
  duckdb -c "SELECT day, count(*) FROM 'orders-export/*/*.parquet' GROUP BY day"
  wpd export orders --to errors --where 'json.status >= 500' --from -7d
  wpd export orders --to typed --json-columns=status:int,amount:float,user=user.id
  wpd export orders --to 's3://our-lake?prefix=orders/' --follow --flush-interval 5m
  wpd export orders --to orders-export --bucket file:///var/lib/wpd/objects`,
	}
	cmd.ValidArgsFunction = lookup.CompleteLogs
	c.define(cmd, c.run)
	cmd.Flags().StringVar(&c.from, "from", "1", "leave out the entries before this LSN, or before a time such as 2026-01-31 or -7d")
	return cmd
}

// define gives cmd the argument and the flags that the exports of a log and of a topic share.
func (c *exportCommand) define(cmd *cobra.Command, run func(cmd *cobra.Command, name string) error) {
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		return cobra.ExactArgs(1)(cmd, c.takeColumns(args))
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 2 && args[0] == c.columns {
			return run(cmd, args[1])
		}
		return run(cmd, args[0])
	}
	f := cmd.Flags()
	f.StringVar(&c.to, "to", "", "destination: a directory, or s3://, gs://, azblob:// with an optional ?prefix=PATH/")
	f.StringVar(&c.format, "format", "parquet", "file format: parquet")
	f.StringVar(&c.columns, "json-columns", "", "add typed columns from JSON entries: all fields, or a list of [NAME=]FIELD[:TYPE]")
	f.Lookup("json-columns").NoOptDefVal = inferColumns
	f.StringVar(&c.where, "where", "", `only entries for which this CEL expression is true, such as 'json.status >= 500'`)
	f.BoolVarP(&c.follow, "follow", "f", false, "keep exporting new entries")
	f.BoolVar(&c.skipLost, "skip-lost", false, "finish the file of an interrupted run without its lost entries; no later run adds them")
	f.BoolVar(&c.acceptRecovery, "accept-recovery", false, "go on after a recovery that has kept all exported entries, if the last one can no longer be compared")
	f.BoolVar(&c.strict, "strict", true, "exit with 4 if a trim has left a gap, tombstones have expired, or a transaction stays open for 20 s; --strict=false warns, and accepts the first two for good")
	f.DurationVar(&c.interval, "flush-interval", time.Minute, "with --follow, how often new entries are written")
	connect.AddFlags(cmd)
	connect.AddKeyFlags(cmd)
	connect.AddBucketAtFlag(cmd)
	cmdline.CompleteValues(cmd, "format", "parquet")
}

// takeColumns accepts a list that follows --json-columns after a space, which the flag parser
// leaves among the arguments. It returns the others. A log's name has none of a list's punctuation.
func (c *exportCommand) takeColumns(args []string) []string {
	if c.columns != inferColumns || len(args) != 2 {
		return args
	}
	if strings.ContainsAny(args[0], ":,=") {
		c.columns = args[0]
		return args[1:]
	}
	c.columns = args[1]
	return args[:1]
}

// parse checks the flags of define, and turns c.to into a URL.
func (c *exportCommand) parse(cmd *cobra.Command, parseColumns func(string) ([]export.Column, error)) (cfg export.Config, err error) {
	switch f := cmd.Flags(); {
	case c.to == "":
		return cfg, errors.New("--to is missing; want an empty directory or bucket URL, or an earlier export to continue")
	case c.format != "parquet":
		return cfg, fmt.Errorf("--format is %q; want parquet. wpd read writes lines and JSON", c.format)
	case c.interval <= 0:
		return cfg, fmt.Errorf("--flush-interval is %v; want a positive time, such as 1m", c.interval)
	case f.Changed("flush-interval") && !c.follow:
		return cfg, errors.New("--flush-interval needs --follow")
	case c.columns == inferColumns:
		cfg.Infer = true
	case f.Changed("json-columns"):
		if cfg.Columns, err = parseColumns(c.columns); err != nil {
			return cfg, fmt.Errorf("--json-columns: %w", err)
		}
	}
	if err := cmdline.CheckWhere(cmd, c.where); err != nil {
		return cfg, err
	}
	if c.where != "" {
		if cfg.Filter, err = cmdline.CompileWhere(c.where); err != nil {
			return cfg, err
		}
	}
	if cfg.Filter != nil && cfg.Filter.UsesClock() {
		return cfg, errors.New("--where uses now(), but every run must select the same entries; --from takes a time")
	}
	cfg.Where = c.where
	cfg.SkipLost = c.skipLost
	cfg.AllowIncomplete = !c.strict
	cfg.AcceptRecovery = c.acceptRecovery
	c.to, err = destinationURL(c.to)
	return cfg, err
}

func (c *exportCommand) run(cmd *cobra.Command, name string) (err error) {
	cfg, err := c.parse(cmd, export.ParseColumns)
	if err == nil {
		c.start, err = cmdline.ParseLSNOrTime("from", c.from, time.Now())
	}
	if err != nil {
		return exit.UsageError(cmd, err)
	}
	cmdline.SayZone(cmd, "from")
	say := output.NewProgress(cmd)
	if bucket := connect.OfflineURL(cmd); bucket != "" {
		return c.withBucket(cmd, bucket, say, func(ctx context.Context, b *offline.Bucket, sourceOf bucketLogs) error {
			log, err := lookup.PartitionInBucket(cmd, b, name)
			if err != nil {
				return err
			}
			if cfg.From, err = c.startInBucket(ctx, b, log); err != nil {
				return err
			}
			cfg.Identity = export.Identity{Cluster: b.Cluster(), Log: log.Name, ID: log.ID}
			cfg.Source = sourceOf(log)
			c.noteTransactions(log)
			defer notice.OpenTransaction(cmd.ErrOrStderr(), log.Name, log.Stable(), log.End)
			return c.export(ctx, cmd, cfg, say)
		})
	}
	ctx, client, cluster, done, err := connect.ClientAndCluster(cmd)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, done()) }()
	log, err := lookup.Partition(ctx, cmd, client, name)
	if err != nil {
		return err
	}
	if cfg.From, err = c.start.LSNIn(ctx, log); err != nil {
		return err
	}
	if strings.HasSuffix(name, fsm.PartitionName("", 0)) { // the log may have the topic's plain name
		info, err := log.KnownInfo(ctx)
		if err != nil {
			return err
		}
		name = info.Name
	}
	cfg.Identity, cfg.Source = export.Identity{Cluster: cluster, Log: name, ID: log.ID()}, export.FromLog(log)
	if c.follow && c.strict {
		cfg.Source = followedLog{cfg.Source, log}
	}
	if err := c.awaitTransactions(ctx, log); err != nil {
		return err
	}
	stop, err := c.keepAlive(ctx, log)
	if err != nil {
		return err
	}
	defer stop()
	defer notice.AnyOpenTransaction(ctx, cmd.ErrOrStderr(), log)
	return c.export(ctx, cmd, cfg, say)
}

// startInBucket is place.lsnIn without a node. Lost entries that may be from the time or later
// come after the start, so that the export reports them.
func (c *exportCommand) startInBucket(ctx context.Context, b *offline.Bucket, log *offline.Log) (wpd.LSN, error) {
	if c.start.Kind != cmdline.PlaceTime {
		return wpd.LSN(c.start.N), nil
	}
	start, err := b.SeekTime(ctx, log, c.start.Time)
	if err != nil {
		return 0, err
	}
	var o offline.ReadOptions
	if start > log.First { // otherwise the read follows a trim that overtakes it
		o.From = start
	}
	for e, err := range b.Read(ctx, log, o) {
		switch {
		case errs.Has[*wpd.DataLossError](err):
		case err != nil:
			return 0, err
		case !e.Time.Before(c.start.Time):
			return start, nil
		default:
			start = e.LSN + 1
		}
	}
	return start, nil
}

func (c *exportCommand) export(ctx context.Context, cmd *cobra.Command, cfg export.Config, say *output.Progress) error {
	return c.withDestination(ctx, cmd, cfg, say, func(cfg export.Config) error {
		x := export.New(cfg)
		err := c.drive(ctx, x, say)
		r := x.Report()
		if err != nil && r.Files == 0 && r.Tail == 0 {
			return err
		}
		return errors.Join(c.exportError(ctx, cmd, x, err, "log "+r.Log, r.Files, len(r.Lost)),
			output.Result(cmd, r, func(w io.Writer, ink output.Ink) error { return printExport(w, ink, r) }))
	})
}

// withDestination opens --to, and calls f with a complete cfg.
func (c *exportCommand) withDestination(ctx context.Context, cmd *cobra.Command, cfg export.Config, say *output.Progress, f func(export.Config) error) (err error) {
	defer func() {
		if errors.Is(err, export.ErrConflict) {
			err = exit.Advise(exit.WithCode(exit.Conflict, err), "a new or empty directory or prefix for --to")
		} else if errors.Is(err, export.ErrWouldSkip) {
			err = exit.Advise(err, "wpd verify says what to repair; --skip-lost gives these entries up")
		} else if errors.Is(err, export.ErrUnverified) {
			err = exit.Advise(exit.WithCode(exit.Conflict, err), "--accept-recovery, once, if the recovery's report shows that it kept all that was exported")
		}
	}()
	if cfg.To, err = export.Open(ctx, c.to, cfg.Identity.Cluster, output.Warnings(cmd.ErrOrStderr())); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cfg.To.Close()) }()
	cfg.Warn = func(err error) {
		say.Clear()
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: %v\n", err)
	}
	var said time.Time
	cfg.Progress = func(p export.Progress) {
		if p.Left == 0 || time.Since(said) >= 100*time.Millisecond {
			said = time.Now()
			say.Say("exporting: %s, %s, %s; %s to go", output.Entries(p.Entries), output.Size(p.EntryBytes), output.Plural(p.Files, "file"), output.Count(p.Left))
		}
	}
	return f(cfg)
}

type exporter interface {
	Pass(context.Context) error
	Follow(context.Context, time.Duration) error
	Finish(context.Context) error
}

func (c *exportCommand) drive(ctx context.Context, x exporter, say *output.Progress) error {
	defer say.Clear()
	if c.follow {
		return x.Follow(ctx, c.interval)
	}
	return x.Pass(ctx)
}

// exportError gives the exit code of a run that ended with err, wrote some files and met some lost ranges.
func (c *exportCommand) exportError(ctx context.Context, cmd *cobra.Command, x exporter, err error, source string, files, lost int) error {
	switch code, _ := exit.Classify(err); {
	case err == nil && lost > 0:
		return exit.Advise(exit.WithCode(exit.DataLoss, fmt.Errorf("%s: %s could not be read", source, output.Plural(lost, "range"))),
			"wpd verify says what is damaged; all around it was exported, and a run after a repair adds what --skip-lost has not given up")
	case err == nil:
		return c.finish(ctx, x)
	case cmd.Context().Err() == nil && (code == exit.Unknown || code == exit.Unavailable && files > 0):
		return exit.Advise(exit.WithCode(exit.Unknown, err), "run the command again: it adds what is missing")
	}
	return err
}

func exportFields(exported string, r export.Counts, to string, m *export.FilterCounts) [][2]string {
	fields := [][2]string{
		{"exported", fmt.Sprintf("%s, %s", exported, output.Size(r.EntryBytes))},
		{"wrote", fmt.Sprintf("%s, %s", output.Plural(r.Files, "file"), output.Size(r.FileBytes))},
		{"to", to},
	}
	if m != nil {
		fields = append(fields, [2]string{"filter", fmt.Sprintf("matched %s of %s; skipped %s without a needed field, %s not JSON, %s with a value of the wrong type or range",
			output.Count(m.Matched), output.Entries(m.Scanned), output.Count(m.MissingField), output.Count(m.NotJSON), output.Count(m.Failed))})
	}
	return fields
}

func printExport(w io.Writer, ink output.Ink, r export.Report) error {
	fields := exportFields(output.Entries(r.Entries), r.Counts, r.To, r.Filter)
	if r.Tail > 1 {
		fields = append(fields, [2]string{"up to", fmt.Sprintf("LSN %d", r.Tail-1)})
	}
	for _, lsns := range r.Trimmed {
		fields = append(fields, [2]string{"trimmed", fmt.Sprintf("LSNs %v, not exported", lsns)})
	}
	for _, lsns := range r.Lost {
		fields = append(fields, [2]string{"lost", ink.Red(fmt.Sprintf("LSNs %v, not exported", lsns))})
	}
	return printWithColumns(w, ink, fields, r.Columns, r.Total)
}

// printWithColumns prints the fields of an export, and what its typed columns lack.
func printWithColumns(w io.Writer, ink output.Ink, fields [][2]string, columns []export.Column, total *export.Total) error {
	if total != nil && total.NotJSON > 0 {
		fields = append(fields, [2]string{"not JSON objects", output.Entries(total.NotJSON) + " of all runs, null in the columns below"})
	}
	if total != nil && total.UncountedFiles > 0 {
		fields = append(fields, [2]string{"not counted below", output.Plural(total.UncountedFiles, "file") + " of an older version"})
	}
	if err := output.Fields(w, ink, fields); err != nil || total == nil {
		return err
	}
	titles := []output.Column{{Title: "COLUMN", Left: true}, {Title: "TYPE", Left: true}, {Title: "FIELD", Left: true}, {Title: "MISMATCHED"}}
	if total.Inexact != nil {
		titles = append(titles, output.Column{Title: "INEXACT"})
	}
	var rows [][]string
	for _, c := range columns {
		row := []string{c.Name, string(c.Type), fmt.Sprintf("%q", c.Field), output.Count(total.Misfits[c.Name]), output.Count(total.Inexact[c.Name])}
		rows = append(rows, row[:len(titles)])
	}
	fmt.Fprintln(w)
	return output.Table(w, ink, titles, rows)
}

// destinationURL checks a directory or a bucket URL, and returns it as a URL.
func destinationURL(to string) (string, error) {
	if strings.HasPrefix(to, "mem:") {
		return "", fmt.Errorf("%w: an export into mem:// would be gone at once; want a directory, s3://, gs:// or azblob://", wpd.ErrInvalid)
	}
	return cmdline.DirURL(to)
}
