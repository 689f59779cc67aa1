package backupcmd

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/base/bucketurl"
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

Give the target as wpd status shows it, or as wpd backup or wpd key backup got it. The exit
code is 3 if the cluster does not know it.`,
		Example: `  wpd backup forget s3://our-old-backup`,
		Args:    cobra.ExactArgs(1),
		RunE:    func(cmd *cobra.Command, args []string) error { return runForget(cmd, args[0]) },
	}
	connect.AddFlags(cmd)
	return cmd
}

// forgottenJSON is what the command prints with -o json.
type forgottenJSON struct {
	Target string `json:"target"`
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
	target, err := findTarget(status, given)
	if err != nil {
		return err
	}
	request := &adminv1.RecordBackupRequest{ClusterId: status.GetClusterId(), Backup: &adminv1.LastBackup{Target: target}, ForgetTarget: true}
	if err := a.RecordBackup(ctx, request); err != nil {
		return err
	}
	if all := status.GetBackupTargets(); len(all) == 1 && all[0].GetTarget() == target {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning: that was the only target, so the cluster now knows of no backup, and the alert WpdBackupOld stays silent until the next one")
	}
	return output.Result(cmd, forgottenJSON{target}, func(w io.Writer, _ output.Ink) error {
		_, err := fmt.Fprintf(w, "forgot the backups to %s; the copy is unchanged\n", target)
		return err
	})
}

// findTarget returns a target's name as the cluster has recorded it.
func findTarget(status *adminv1.GetStatusResponse, given string) (string, error) {
	var known []string
	for _, b := range slices.Concat(status.GetBackupTargets(), status.GetKeyCopies()) {
		known = append(known, b.GetTarget())
	}
	if slices.Contains(known, given) { // it may be no valid URL, for example if it was cut short
		return given, nil
	}
	url, err := cmdline.DirURL(given)
	if err != nil {
		return "", err
	}
	target := blobstore.Redact(url)
	i := slices.IndexFunc(known, func(k string) bool { return bucketurl.Equal(k, target) })
	if i < 0 {
		err := fmt.Errorf("the cluster has no record of a backup to %s", target)
		return "", exit.Advise(exit.WithCode(exit.NotFound, err), "wpd status shows the targets")
	}
	return known[i], nil
}
