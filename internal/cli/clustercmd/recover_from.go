package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/recovery"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/segment"
)

// chooseBackup puts --from and --at into c, if the command has them.
func chooseBackup(cmd *cobra.Command, c *node.RecoverConfig) (err error) {
	if c.At, err = connect.At(cmd); err != nil {
		return err
	}
	from := cmd.Flags().Lookup("from")
	if from == nil || !from.Changed {
		return nil
	}
	// An unset variable in a script must not make this a recovery in place.
	if from.Value.String() == "" {
		return exit.Usagef(cmd, "--from is empty; want the directory or URL of a backup")
	}
	if c.From, err = cmdline.DirURL(from.Value.String()); err == nil {
		c.Bucket, err = cmdline.DirURL(c.Bucket)
	}
	if err != nil {
		return exit.UsageError(cmd, err)
	}
	return nil
}

func copyProgress(say *output.Progress) func(backup.Progress) {
	var said time.Time
	return func(p backup.Progress) {
		if time.Since(said) >= output.ProgressEvery {
			said = time.Now()
			if p.Of == 0 { // the cluster's own bucket gets single objects
				say.Say("copying from the backup: %s objects, %s", output.Count(p.Objects), output.Size(int64(p.Bytes)))
				return
			}
			say.Say("copying the backup: %s of %s cuts; copied %s objects, %s", output.Count(p.Cuts), output.Count(p.Of), output.Count(p.Objects), output.Size(int64(p.Bytes)))
		}
	}
}

// sayBackup tells on stderr which run a recovery uses. b may be nil, here and below.
func sayBackup(cmd *cobra.Command, b *recovery.RecoveredBackup) {
	if b != nil && !b.OwnBucket {
		connect.SayRun(cmd, b.Run)
	}
	if b != nil && b.MetadataLost {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning: that run's checkpoint is lost, so the recovery starts from older metadata or none. "+
			"It finds the run's entries, but not the deletions, trims and settings since then, nor every new name")
	}
}

// printTaken says what the cluster's own bucket gets from its backup.
func printTaken(w io.Writer, b *recovery.RecoveredBackup) {
	if b == nil || !b.OwnBucket {
		return
	}
	fmt.Fprintln(w, "this is the cluster's own bucket: it keeps everything that is newer than the backup, and does not go back in time")
	if b.TakenTotal == 0 {
		fmt.Fprintln(w, "the backup has nothing that the bucket has lost")
	}
	shown := b.Taken[:min(len(b.Taken), recoverLogsShown)]
	for _, key := range shown {
		fmt.Fprintln(w, "from the backup:", key)
	}
	if left := int(b.TakenTotal) - len(shown); left > 0 {
		fmt.Fprintf(w, "… and %s\n", output.Plural(left, "more object"))
	}
}

// withBackup returns what the confirmation says, given what it would say without a backup.
func withBackup(what string, b *recovery.RecoveredBackup, bucket, member string) string {
	switch {
	case b == nil:
		return what
	case b.OwnBucket:
		return fmt.Sprintf("%s. It first copies %s back from the backup. It does not go back in time: everything newer than the backup stays",
			what, output.Plural(int(b.TakenTotal), "object"))
	}
	what = fmt.Sprintf("This copies %s into %s, and makes it the bucket of a cluster with node %s alone", b.Run, blobstore.Redact(bucket), member)
	if b.MetadataLost {
		what += ". The run's checkpoint is lost, so deleted logs may come back"
	}
	return what
}

// adviseIntactRun is connect.AdviseIntactRun for the recovery of one run into an empty bucket.
func adviseIntactRun(ctx context.Context, err error, from segment.Store, b *recovery.RecoveredBackup) error {
	if b == nil || b.OwnBucket {
		return err
	}
	return connect.AdviseIntactRun(ctx, err, from, b.Run, ", into an empty bucket")
}

// printCopied says what was copied from a backup.
func printCopied(w io.Writer, b *recovery.RecoveredBackup) {
	if b == nil {
		return
	}
	if b.OwnBucket {
		fmt.Fprintf(w, "copied %s, %s, back from the backup\n", output.Plural(int(b.CopiedObjects), "object"), output.Size(int64(b.CopiedBytes)))
		return
	}
	fmt.Fprintf(w, "copied %s, %s, of %s\n", output.Plural(int(b.CopiedObjects), "object"), output.Size(int64(b.CopiedBytes)), b.Run)
	shown := b.Damaged[:min(len(b.Damaged), recoverLogsShown)]
	for _, d := range shown {
		fmt.Fprintln(w, "damaged:", d)
	}
	if left := int(b.DamagedTotal) - len(shown); left > 0 {
		fmt.Fprintf(w, "… and %s\n", output.Plural(left, "more damaged object"))
	}
	if b.Replaced > 0 {
		fmt.Fprintf(w, "other objects of the backup have made up for %s\n", output.Plural(int(b.Replaced), "damaged object"))
	}
}

func damageError(b *recovery.RecoveredBackup, advice string) error {
	if b == nil {
		return nil
	}
	if b.DamagedTotal == b.Replaced {
		if !b.MetadataLost {
			return nil
		}
		err := errors.New("data loss: the run's checkpoint is lost, so the cluster may lack its newest names, settings, trims and deletions")
		return exit.Advise(exit.WithCode(exit.DataLoss, err), "the recovery is complete, so do not run it again; start the node, and check its logs with wpd log list")
	}
	err := fmt.Errorf("data loss: damaged or missing objects in the backup: %d; the first is %s", b.DamagedTotal, b.Damaged[0])
	return exit.Advise(exit.WithCode(exit.DataLoss, err), advice)
}
