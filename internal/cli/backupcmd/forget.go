package backupcmd

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

func newForgetCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "forget DIR|URL",
		Short: "Stop reporting the age of the backups to a target",
		Long: `Remove a target that gets no more backups from wpd status and the metrics, so that its
alert ends. The copy stays as it is, and another backup to it adds the target again.
The cluster also forgets the target's mount point and period.
Once the last target is forgotten, no alert says that backups are missing.

Give the target as wpd status shows it, or as wpd backup or wpd key backup got it. A mount
point stands for all targets on its volume. The exit code is 3 if the cluster knows none.`,
		Example: `  wpd backup forget s3://our-old-backup`,
		Args:    cobra.ExactArgs(1),
		RunE:    func(cmd *cobra.Command, args []string) error { return runForget(cmd, args[0]) },
	}
	connect.AddFlags(cmd)
	return cmd
}

// forgottenJSON is what the command prints with -o json.
type forgottenJSON struct {
	Target  string   `json:"target"` // the first of Targets
	Targets []string `json:"targets"`
}

func runForget(cmd *cobra.Command, given string) (err error) {
	ctx, a, done, err := connect.Admin(cmd)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, done()) }()
	status, err := a.Status(ctx)
	if err != nil {
		return err
	}
	targets, err := findTargets(status, given)
	if err != nil {
		return err
	}
	for _, target := range targets {
		request := &adminv1.RecordBackupRequest{ClusterId: status.GetClusterId(), Backup: &adminv1.LastBackup{Target: target}, ForgetTarget: true}
		if err := a.RecordBackup(ctx, request); err != nil {
			return err
		}
	}
	stays := func(b *adminv1.LastBackup) bool { return !slices.Contains(targets, b.GetTarget()) }
	if all := status.GetBackupTargets(); len(all) > 0 && !slices.ContainsFunc(all, stays) {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning: no other target is left, so the cluster now knows of no backup, and the alert WpdBackupOld stays silent until the next one")
	}
	return output.Result(cmd, forgottenJSON{Target: targets[0], Targets: targets}, func(w io.Writer, _ output.Ink) error {
		for _, target := range targets {
			if _, err := fmt.Fprintf(w, "forgot the backups to %s; the copy is unchanged\n", target); err != nil {
				return err
			}
		}
		return nil
	})
}

// findTargets returns the target that a name stands for, or all on the volume at that mount point, as the cluster has
// recorded them.
func findTargets(status *adminv1.GetStatusResponse, given string) (found []string, _ error) {
	all := slices.Concat(status.GetBackupTargets(), status.GetKeyCopies())
	if slices.ContainsFunc(all, func(b *adminv1.LastBackup) bool { return b.GetTarget() == given }) { // it may be no valid URL, for example if it was cut short
		return []string{given}, nil
	}
	url, err := cmdline.DirURL(given)
	if err != nil {
		return nil, err
	}
	target := blobstore.Redact(url)
	parsed := bucketurl.Parse(target)
	for _, b := range all {
		onVolume := b.GetMountPoint() != "" && bucketurl.Parse(connect.FileURL(b.GetMountPoint())) == parsed
		if onVolume || bucketurl.Parse(b.GetTarget()) == parsed {
			found = append(found, b.GetTarget())
		}
	}
	if found == nil {
		err := fmt.Errorf("the cluster has no record of a backup to %s", target)
		return nil, exit.Advise(exit.WithCode(exit.NotFound, err), "wpd status shows the targets")
	}
	return found, nil
}
