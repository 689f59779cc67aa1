// Package backupcmd implements wpd backup and wpd restore.
package backupcmd

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/api"
)

// NewCommand returns wpd backup.
func NewCommand() *cobra.Command {
	var c node.BackupConfig
	cmd := &cobra.Command{
		Use:   "backup --to DIR|URL",
		Short: "Copy a running cluster to another bucket",
		Long: `Make a consistent copy of the cluster in another bucket, and print up to where each
log is in it. The copy holds every entry that was acknowledged before the command began.
wpd cluster recover, wpd read --bucket and wpd verify --bucket open it.

The copy is of one moment: with each write, it holds all that was acknowledged before that
one began. Acknowledgements pause for a few round trips between the nodes for that. If a node
cannot take part, the command still makes the copy, and exits with 6.

The target must be empty, or hold an earlier backup of this cluster. Then only new
objects are copied. An interrupted run leaves the previous backup whole, and the next run
resumes it. An empty target that the cluster was backed up to gets a new copy, with a warning.
A directory whose volume is not mounted is refused.

A new copy keeps each run for a week, and drops its oldest runs if that makes room in a full
target. The runs share what is unchanged. --keep chooses a period, which a full target does not
shorten. The copy remembers it, and the next new copy at that target takes it too. wpd backup
list shows the runs, and --at chooses one in the commands that open a copy. A shorter period,
or --keep off, deletes old runs: a terminal asks first, and --dry-run says how many.

If the cluster requires tokens, the command needs one that allows admin.
This process does the copying, so it needs access to both buckets. It checks every object
before it stores it, and reads it back afterwards. The exit code is 7 if the cluster has
lost objects or entries; the backup then holds everything else, and deletes nothing until
that loss is repaired or accepted.
It is also 7, once, if the copy has lost an earlier run; the new run is whole then.
It is 8 if the target is full, even without the runs that may go.
It is 6 if logs with durability journal may lack their newest entries, because no writer
uploaded them; the backup then holds everything else, and the command names those logs.`,
		Example: `  wpd backup --to s3://our-wal-backup
  wpd backup --to s3://our-wal-backup --keep 30d
  wpd backup --to /mnt/backup/wpd -o json | jq '.logs[]'
  wpd backup --to gs://our-wal-backup --from file:///mnt/wpd/objects`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return runBackup(cmd, c) },
	}
	connect.AddFlags(cmd)
	cmd.Flags().StringVar(&c.To, "to", "", "where the copy goes: a directory, or file:///path, s3://, gs://, azblob://")
	cmd.Flags().StringVar(&c.From, "from", "", "directory or URL under which this machine reaches the cluster's bucket (default: the server's URL)")
	cmd.Flags().BoolVar(&c.Recheck, "recheck", false, "read the whole copy, and replace what is damaged or missing (default: look for missing objects once a week)")
	cmd.Flags().String("keep", "", "keep each run for this `PERIOD`, such as 30d, or off for only the last (default: as the copy remembers; 7d for a new one)")
	cmd.Flags().Bool("dry-run", false, "only say how many runs of the copy this one would delete")
	cmdline.AddYesFlag(cmd)
	cmd.AddCommand(newListCommand(), newForgetCommand())
	return cmd
}

func runBackup(cmd *cobra.Command, c node.BackupConfig) (err error) {
	if c.To == "" {
		return exit.Usagef(cmd, "--to is missing; want an empty directory or bucket URL, or an earlier backup")
	}
	if c.To, err = cmdline.DirURL(c.To); err == nil && c.From != "" {
		c.From, err = cmdline.DirURL(c.From)
	}
	if err != nil {
		return exit.UsageError(cmd, err)
	}
	if c.Keep, err = parseKeep(cmd); err != nil {
		return err
	}
	c.Logger = output.Warnings(cmd.ErrOrStderr())
	if dry, _ := cmd.Flags().GetBool("dry-run"); dry {
		return runDry(cmd, c)
	}
	c.Approve = func(p backup.Plan) error { return approve(cmd, p) }
	ctx, a, done, err := connect.Admin(cmd)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, done()) }()
	if c.From == "" {
		// The URL that a node reports has no secrets in it.
		c.From, _ = cmd.Flags().GetString("bucket")
	}
	say := output.NewProgress(cmd)
	var said time.Time
	c.Progress = func(p backup.Progress) {
		if time.Since(said) >= output.ProgressEvery {
			said = time.Now()
			say.Say("backing up: %s of %s cuts; copied %s objects, %s", output.Count(p.Cuts), output.Count(p.Of), output.Count(p.Objects), output.Size(int64(p.Bytes)))
		}
	}
	r, err := node.Backup(ctx, a, c)
	say.Clear()
	if e, ok := errors.AsType[*node.BucketError](err); ok && e.URL != blobstore.Redact(c.To) {
		err = exit.Advise(err, "this process reads the cluster's bucket itself: say with --from URL how it reaches it")
	}
	if errors.Is(err, node.ErrBackupNotOneMoment) {
		err = exit.Advise(exit.WithCode(exit.Unknown, err), "run it again once wpd status shows that all nodes answer and upload")
	}
	if errs.Has[*api.IncompleteError](err) {
		err = exit.AdviseIncomplete(cmd, err)
	}
	if errors.Is(err, backup.ErrDamaged) {
		err = exit.Advise(exit.WithCode(exit.DataLoss, err), "find out what has changed the copy; wpd backup --recheck checks and mends the rest of it, and the next backup goes on as usual")
	}
	if errs.Has[*backup.DamageError](err) {
		err = exit.Advise(exit.WithCode(exit.DataLoss, err), "keep this copy; wpd verify looks for intact copies of what is lost, and names the next command")
	}
	if full, ok := errors.AsType[*backup.FullError](err); ok && r == nil {
		err = exit.Advise(exit.WithCode(exit.Limit, err), fullAdvice(full))
	}
	if r == nil {
		return err
	}
	return errors.Join(err, output.Result(cmd, r, func(w io.Writer, ink output.Ink) error { return printBackup(w, ink, r, c.To) }))
}

func fullAdvice(full *backup.FullError) string {
	if full.Damaged != "" {
		return "give the target more space, or end that loss: wpd verify names the next command. Delete nothing in the copy"
	}
	if full.OlderRuns == 0 || full.Futile() || full.DeletedRuns > 0 {
		return "give the target more space, and run the backup again. Delete nothing in the copy by hand"
	}
	return "give the target more space, or run the backup with a shorter --keep or --keep off, which deletes old runs first. Delete nothing in the copy by hand"
}

// logsShown bounds the table of a run, which often goes into the log of a scheduled job.
const logsShown = 1000

func printBackup(w io.Writer, ink output.Ink, r *backup.Report, to string) error {
	var rows [][]string
	for _, l := range r.Logs[:min(len(r.Logs), logsShown)] {
		first, last := "-", "-"
		if l.End > l.First {
			first, last = fmt.Sprint(uint64(l.First)), fmt.Sprint(uint64(l.End-1))
		}
		rows = append(rows, []string{l.Log, first, last})
	}
	if err := output.Table(w, ink, []output.Column{{Title: "LOG", Left: true}, {Title: "FIRST"}, {Title: "LAST"}}, rows); err != nil {
		return err
	}
	if left := len(r.Logs) - logsShown; left > 0 {
		fmt.Fprintf(w, "… and %s; -o json lists all\n", output.Plural(left, "more log"))
	}
	fmt.Fprintln(w)
	if !r.OneMoment {
		fmt.Fprintln(w, ink.Red("not of one moment:"), r.OneMomentFailure)
	}
	for _, name := range r.Incomplete {
		fmt.Fprintln(w, ink.Red("incomplete"), "log "+name+": its newest entries may be only in journals")
	}
	for _, d := range r.Damaged {
		fmt.Fprintln(w, ink.Red("damaged"), d)
	}
	if left := int(r.DamagedTotal) - len(r.Damaged); left > 0 {
		fmt.Fprintf(w, "… and %s\n", output.Plural(left, "more damaged object"))
	}
	notice.NeededKeys(w, r.Keys)
	return output.Fields(w, ink, [][2]string{
		{"backup", fmt.Sprintf("as of %s, raft index %d", r.Time.Format(backup.TimeLayout), r.RaftIndex)},
		{"bucket", blobstore.Redact(to)},
		{"copied", output.Plural(int(r.CopiedObjects), "object") + ", " + output.Size(int64(r.CopiedBytes))},
		{"deleted", output.Plural(int(r.DeletedObjects), "object") + ", " + output.Size(int64(r.DeletedBytes))},
		{"history", historyText(r)},
	})
}
