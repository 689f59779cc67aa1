package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/memory"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/cli/warn"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/tools/restore"
)

// memoryBytes is what the command stays within, unless it also runs a node.
const memoryBytes = 256 << 20

// command holds the flags.
type command struct {
	restore.Config
	from           string
	groups         bool
	pauseRetention bool
}

// NewRestoreCommand returns wpd restore.
func NewRestoreCommand() *cobra.Command {
	var c command
	cmd := &cobra.Command{
		Use:   "restore NAME --from DIR|URL",
		Short: "Bring one log or topic from a backup into a running cluster",
		Long: `Copy a log, or all partitions of a topic, from a backup into a cluster, which may be
another than the one that was backed up. The entries keep their LSNs, offsets, times, keys
and headers, and the log its settings, holds and snapshots. Aborted records are left out,
and so are those of transactions that are open in the backup.

A restore never overwrites a log: if the name is taken, choose another with --as. The new log
refuses producers until it is complete. After an interruption, run the same command again.
It goes on where it stopped, from the same run of the backup. On a complete log it compares
the log with the run, and exits with 4 if entries are missing.

A log with a retention limit, an expiry or compaction by key gets the hold ` + wpd.RecoveryHold + `,
so that it does not lose what was just restored. wpd gc resume --retention NAME releases it.

--groups and --cursors bring the consumers' positions too. A group that has members, and a
consumer that has a position in the new log already, are left out; the exit code is then 6,
also with --dry-run. --cursors includes the log's subscriptions, but not those of a prefix. Each
starts at its first entry that was not done, so later ones that were done come again.

This process reads the backup, and needs no more than to read and list it. An encrypted log
needs the key store and master key of the cluster that was backed up, and gets a new key.

If the backup has lost entries, the restore stops before them with exit code 7. With
--skip-lost it goes on without them, lists them, and still exits with 7.`,
		Example: `  wpd restore orders --from s3://our-wal-backup --groups
  wpd restore orders --from /mnt/backup/wpd --at -2d --as orders-monday
  wpd restore clicks~3 --from s3://our-wal-backup --as clicks-3 --dry-run
  wpd restore payments --from s3://our-wal-backup --key-store s3://our-keys --master-key-file master.key`,
		Args:              cobra.ExactArgs(1),
		Annotations:       map[string]string{connect.UsesKeys: "true"},
		ValidArgsFunction: c.completeName,
		RunE: func(cmd *cobra.Command, args []string) error {
			c.Name = args[0]
			return c.run(cmd)
		},
	}
	connect.AddFlags(cmd)
	connect.AddKeyFlags(cmd)
	connect.AddAtFlag(cmd)
	f := cmd.Flags()
	f.StringVar(&c.from, "from", "", "the backup: a directory, or file:///path, s3://, gs://, azblob://")
	f.StringVar(&c.As, "as", "", "the `NAME` that the log or topic gets (default: the one that it had)")
	f.BoolVar(&c.groups, "groups", false, "also restore the offsets that Kafka groups had in it")
	f.BoolVar(&c.Cursors, "cursors", false, "also restore its cursors and subscriptions")
	f.BoolVar(&c.pauseRetention, "pause-retention", true, "hold the restored entries; with =false, retention and cleaning remove them as usual")
	f.BoolVar(&c.SkipLost, "skip-lost", false, "go on without the entries and snapshots that the backup has lost")
	f.BoolVar(&c.DryRun, "dry-run", false, "say what would be restored, and change nothing")
	return cmd
}

func (c *command) parse(cmd *cobra.Command) (err error) {
	switch {
	case c.from == "":
		return exit.Usagef(cmd, "--from is missing; want the directory or bucket URL that wpd backup --to was given")
	case c.As == "" && cmd.Flags().Changed("as"):
		return exit.Usagef(cmd, "--as is empty; want the name of the new log or topic")
	}
	if c.from, err = cmdline.DirURL(c.from); err != nil {
		return exit.UsageError(cmd, err)
	}
	c.NoPause = !c.pauseRetention
	c.AtText, _ = cmd.Flags().GetString("at") // the flag is there
	c.At, err = connect.At(cmd)
	return err
}

func (c *command) run(cmd *cobra.Command) (err error) {
	if err := c.parse(cmd); err != nil {
		return err
	}
	target, err := connect.TargetOf(cmd)
	if err != nil {
		return err
	}
	// The backup is opened first, so that a wrong one starts no embedded node.
	store, err := connect.OpenExistingBucket(cmd.Context(), c.from)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	c.Copy = store
	ctx, client, admin, done, err := connect.ClientAndAdmin(cmd)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, done()) }()
	c.Client = client
	c.Allowed = func(ctx context.Context, need auth.Permission, name string) error {
		return warn.CheckPermission(ctx, admin, need, name)
	}
	if c.groups {
		c.Groups = admin.Groups()
	}
	if target.Bucket == "" {
		memory.PrepareClient(memoryBytes)
	}
	var closeKeys func() error
	if c.Keys, closeKeys, err = connect.OfflineKeys(ctx, cmd); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, closeKeys()) }()
	return c.restore(ctx, cmd)
}

func (c *command) restore(ctx context.Context, cmd *cobra.Command) error {
	say := output.NewProgress(cmd)
	began := time.Now()
	c.Logger = output.Warnings(cmd.ErrOrStderr())
	var chosen backup.RunInfo
	c.Chosen = func(run backup.RunInfo) {
		chosen = run
		connect.SayRun(cmd, run)
	}
	withIntactRun := func(err error) error { return connect.AdviseIntactRun(ctx, err, c.Copy, chosen, " --as NEW") }
	c.Progress = func(p restore.Progress) {
		rate := output.PerSecond(float64(p.Bytes), time.Since(began))
		say.Say("restoring: %s of %s LSNs; sent %s, %s/s", output.Count(p.LSNs), output.Count(p.Of), output.Size(int64(p.Bytes)), output.Size(int64(rate)))
	}
	r, err := restore.Run(ctx, c.Config)
	say.Clear()
	if err != nil {
		return withIntactRun(explain(err))
	}
	printErr := output.Result(cmd, r, func(w io.Writer, ink output.Ink) error { return printReport(w, ink, r) })
	return errors.Join(withIntactRun(shortfall(r)), printErr)
}

// explain adds the exit code and advice to an error of a restore.
func explain(err error) error {
	unfinished, isUnfinished := errors.AsType[*restore.UnfinishedError](err)
	notInRun, isNotInRun := errors.AsType[*restore.NotInRunError](err)
	code, try := exit.Classify(err)
	switch {
	case errors.Is(err, restore.ErrLossAccepted):
		return exit.Advise(err, "run this again with --skip-lost, which restores the rest")
	case errs.Has[*wpd.DataLossError](err):
		return exit.Advise(err, "wpd verify --bucket COPY says how to mend the backup; then run this again, or give these entries up with --skip-lost")
	case isUnfinished && errors.Is(err, backup.ErrRunGone):
		return exit.Advise(exit.WithCode(exit.NotFound, err), "restore another run with --as NEW, or "+startAgain(unfinished.Name))
	case isUnfinished && errors.Is(err, restore.ErrTrimmed):
		return exit.Advise(exit.WithCode(exit.Conflict, err), "restore it with --as NEW, or "+startAgain(unfinished.Name))
	case code == exit.DataLoss && !isUnfinished:
		return exit.Advise(err, "wpd verify --bucket COPY says how to mend the backup; or choose another run with --at: wpd backup list --bucket COPY shows the runs")
	case isUnfinished && code == exit.Unavailable, isUnfinished && code == exit.Unknown:
		return exit.Advise(exit.WithCode(exit.Unknown, err), "run the same command again: it goes on where it stopped")
	case isNotInRun && notInRun.Other != nil && !notInRun.Other.Time.IsZero():
		return exit.Advise(err, "--at "+notInRun.Other.Time.Format(backup.TimeLayout))
	case isNotInRun && notInRun.InTrash:
		return exit.Advise(err, fmt.Sprintf("wpd trash restore %s, if the cluster's trash still has it; otherwise run that in a copy of the cluster: "+
			"wpd cluster recover --from COPY --bucket NEW --data-dir DIR", notInRun.Name))
	case errors.Is(err, keys.ErrNoStore):
		return exit.Advise(err, "give --key-store and --master-key-file or --master-key-url of the cluster that was backed up")
	case errors.Is(err, wpd.ErrExists) && try == "":
		return exit.Advise(err, "restore it under another name with --as NEW")
	case errors.Is(err, backup.ErrUnfinished):
		return exit.WithCode(exit.NotFound, err)
	}
	return connect.RunError(err)
}

// startAgain says how to remove an unfinished restore.
func startAgain(name string) string {
	return fmt.Sprintf("start again after wpd gc resume --retention %s and wpd topic delete %[1]s", name)
}

// shortfall returns an error if a restore has ended without something that it was asked for.
func shortfall(r *restore.Report) error {
	switch {
	case r.LostTotal > 0:
		return exit.WithCode(exit.DataLoss, exit.Advise(fmt.Errorf("%s lacks what the backup has lost: %s", r.As, output.Plural(r.LostTotal, "range")),
			"another run of the backup may have them: wpd backup list shows the runs"))
	case len(r.ProducersLost) > 0:
		return exit.WithCode(exit.DataLoss, exit.Advise(fmt.Errorf("the backup has lost the producers of %s", r.ProducersLost[0]),
			"the entries are restored; resume each producer from what the log holds, because a retry would be stored twice"))
	case len(r.Missing) > 0:
		return exit.WithCode(exit.Conflict, exit.Advise(fmt.Errorf("%s was restored before, and lacks entries of the run", r.As),
			"a restore never overwrites a log: restore the run again under another name with --as NEW"))
	case len(r.LeftOut) > 0 && r.DryRun:
		return exit.WithCode(exit.Unknown, exit.Advise(fmt.Errorf("%s would be restored without the positions of %s", r.As, output.Plural(len(r.LeftOut), "consumer")),
			"nothing was changed; remove the reasons before the restore, or restore again afterwards to add the positions"))
	case len(r.LeftOut) > 0:
		return exit.WithCode(exit.Unknown, exit.Advise(fmt.Errorf("%s is restored, but without the positions of %s", r.As, output.Plural(len(r.LeftOut), "consumer")),
			"once the reasons are gone, restore it again from the same run: that only adds the positions"))
	}
	return nil
}

const (
	// completeWait is how long a shell waits for the names in a backup.
	completeWait = 2 * time.Second
	// completeMax is how many names it is offered.
	completeMax = 200
)

// completeName offers the names in the backup, once --from is on the line. A completion has nowhere to say what is wrong.
func (c *command) completeName(cmd *cobra.Command, args []string, prefix string) (names []string, _ cobra.ShellCompDirective) {
	if len(args) == 0 && c.parse(cmd) == nil {
		names, _ = c.names(prefix) // an error is no names
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

func (c *command) names(prefix string) ([]string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), completeWait)
	defer cancel()
	store, err := connect.OpenExistingBucket(ctx, c.from)
	if err != nil {
		return nil, err
	}
	defer store.Close() //nolint:errcheck // it was read only
	view, err := backup.OpenAt(ctx, store, c.At)
	if err != nil {
		return nil, err
	}
	meta, err := view.Metadata(ctx)
	if err != nil {
		return nil, err
	}
	return restore.Names(meta, prefix, completeMax), nil
}
