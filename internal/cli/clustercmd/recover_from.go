package clustercmd

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/node"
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

func copyProgress(say *output.Progress) func(node.BackupProgress) {
	var said time.Time
	return func(p node.BackupProgress) {
		if time.Since(said) >= output.ProgressEvery {
			said = time.Now()
			say.Say("copying the backup: %s of %s cuts; copied %s objects, %s", output.Count(p.Cuts), output.Count(p.Of), output.Count(p.Objects), output.Size(int64(p.Bytes)))
		}
	}
}

// printCopied says what was copied from a backup. b may be nil, here and in damageError.
func printCopied(w io.Writer, b *node.RecoveredBackup) {
	if b == nil {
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
}

func damageError(b *node.RecoveredBackup, advice string) error {
	if b == nil || b.DamagedTotal == 0 {
		return nil
	}
	err := fmt.Errorf("data loss: damaged or missing objects in the backup: %d; the first is %s", b.DamagedTotal, b.Damaged[0])
	return exit.Advise(exit.WithCode(exit.DataLoss, err), advice)
}
