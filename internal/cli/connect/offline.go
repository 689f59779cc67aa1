package connect

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/offline"
)

// OfflineURL returns the URL of the bucket if the flags ask for the bucket alone, and otherwise "".
func OfflineURL(cmd *cobra.Command) string {
	if dir, _ := cmd.Flags().GetString("data-dir"); dir != "" {
		return ""
	}
	bucket, _ := cmd.Flags().GetString("bucket")
	return bucket
}

// WithOfflineBucket finds the logs of a bucket without a node, and calls f with them.
func WithOfflineBucket(cmd *cobra.Command, url string, say *output.Progress, f func(context.Context, *offline.Bucket) error) (err error) {
	ctx, store, done, err := OfflineBucket(cmd, url)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, done()) }()
	keys, closeKeys, err := OfflineKeys(ctx, cmd)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, closeKeys()) }()
	run, err := ChosenRun(ctx, cmd, store)
	if err != nil {
		return err
	}
	b, err := offline.Open(ctx, run, offline.Options{Keys: keys, Progress: func(p offline.Progress) {
		say.Say("looking for logs: %s of %s objects", output.Count(p.Objects), output.Count(p.Of))
	}})
	say.Clear()
	if errors.Is(err, offline.ErrNoCheckpoint) {
		return exit.Advise(exit.WithCode(exit.DataLoss, err), exit.TryVerify)
	}
	if err != nil {
		return RunError(err)
	}
	if b.Cluster() == "" && len(b.Logs()) == 0 {
		err := fmt.Errorf("%s %w: no object names one", store.URL(), errNoCluster)
		return exit.Advise(exit.WithCode(exit.NotFound, err), "check the bucket's URL and prefix")
	}
	if damage := b.Checkpoint().Damage; damage != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: %v\n", damage)
	}
	err = f(ctx, b)
	used, isCopy := b.BackupRun()
	if isCopy && errors.Is(err, api.ErrNotFound) {
		return exit.Advise(err, "another run of the backup may have it: wpd backup list shows the runs, and --at chooses one")
	}
	return AdviseIntactRun(ctx, RunError(err), store, used, "")
}
