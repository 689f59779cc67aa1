package verifycmd

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/blobstore/storecall"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal/offline"
)

// CheckBackups comes before the loss of a chain is accepted. It fails if wpd verify would repair that loss from a
// backup, and otherwise warns of the backups that the cluster has recorded, and of the store's earlier versions.
func CheckBackups(ctx context.Context, cmd *cobra.Command, a *client.Admin, chain uint64) error {
	status, err := a.Status(ctx)
	if err != nil {
		return err
	}
	if storecall.VersionsPossible(status.GetBucket()) {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning: before you accept a loss,", storecall.VersionsAdvice)
	}
	r := &offline.Report{}
	for _, b := range status.GetBackupTargets() {
		if b.GetTarget() != "" {
			r.Backups = append(r.Backups, offline.Backup{URL: b.GetTarget(), Time: time.UnixMicro(b.GetTimeMicros())})
		}
	}
	if len(r.Backups) == 0 {
		return nil
	}
	// A search needs a verification of the whole bucket, so it is made only if it can find something.
	if isHere(status.GetBucket()) && slices.ContainsFunc(r.Backups, func(b offline.Backup) bool { return isHere(b.URL) }) {
		if r, err = refuseRepairable(ctx, cmd, a, chain); err != nil {
			return err
		}
	}
	stderr := cmd.ErrOrStderr()
	fmt.Fprintln(stderr, "warning: the cluster has backups, and one that was not searched may have what is lost; wpd verify --backup URL searches it")
	printBackups(stderr, r.Backups)
	for _, b := range r.Backups {
		if len(b.Restores) > 0 {
			fmt.Fprintf(stderr, "warning: entries of a lost cleaned part are in the backup %s, which deletes them after an acceptance; first restore them as a new log:\n", b.URL)
			printCommands(stderr, b.Restores)
		}
	}
	return nil
}

// isHere reports whether a URL names a directory that this machine has.
func isHere(url string) bool {
	_, err := os.Stat(bucketurl.Dir(url))
	return err == nil
}

// refuseRepairable returns the report of wpd verify, unless a backup has some of what a chain has lost.
func refuseRepairable(ctx context.Context, cmd *cobra.Command, a *client.Admin, chain uint64) (*offline.Report, error) {
	say := output.NewProgress(cmd)
	defer say.Clear()
	r, err := serverReport(ctx, a, say)
	if err != nil {
		return nil, fmt.Errorf("search the backups: %w", err)
	}
	before := slices.Clone(r.Problems)
	search{report: r, bucket: r.Bucket, say: say}.recorded(ctx)
	for i, p := range r.Problems {
		if uint64(p.Chain) != chain || before[i].Repair != offline.RepairAccept || p.Repair == offline.RepairAccept {
			continue
		}
		say.Clear()
		printBackups(cmd.ErrOrStderr(), r.Backups)
		err := fmt.Errorf("a backup can repair the loss of %s, so nothing was accepted", p.Object)
		return nil, exit.Advise(exit.WithCode(exit.Conflict, err), "wpd verify names the next command; to give these entries up anyway, first run wpd backup forget with that backup")
	}
	return r, ctx.Err()
}
