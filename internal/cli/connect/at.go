package connect

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/segment"
)

// Annotations of --at.
const (
	choosesRun  = "chooses-run"  // it is not the flag of a fork
	needsBucket = "needs-bucket" // the copy is the command's --bucket
)

// AddAtFlag adds --at, which chooses a run of a backup copy.
func AddAtFlag(cmd *cobra.Command) {
	cmd.Flags().String("at", "", "of a backup copy, take the newest run at or before this `TIME`, such as -2h or one that wpd backup list prints (default: the last run)")
	_ = cmd.Flags().SetAnnotation("at", choosesRun, []string{"true"}) // the flag is there
}

// AddBucketAtFlag is AddAtFlag for a command that reads a copy with --bucket, and otherwise asks a node.
// WithOfflineBucket then opens the run, and TargetOf refuses the flag.
func AddBucketAtFlag(cmd *cobra.Command) {
	AddAtFlag(cmd)
	_ = cmd.Flags().SetAnnotation("at", needsBucket, []string{"true"}) // the flag is there
}

func refuseAtOnNode(cmd *cobra.Command) error {
	if HasAt(cmd) && cmd.Flags().Lookup("at").Annotations[needsBucket] != nil {
		return exit.Usagef(cmd, "--at chooses a run of a backup, so it needs --bucket with the copy, and no --data-dir")
	}
	return nil
}

// ChosenRun is OpenRun if --at was given. Otherwise it returns the store as it is.
func ChosenRun(ctx context.Context, cmd *cobra.Command, store segment.Store) (segment.Store, error) {
	if !HasAt(cmd) {
		return store, nil
	}
	v, err := OpenRun(ctx, cmd, store)
	if err != nil {
		return nil, err
	}
	return v, nil
}

// HasAt reports whether the flag of AddAtFlag was given.
func HasAt(cmd *cobra.Command) bool {
	f := cmd.Flags().Lookup("at")
	return f != nil && f.Changed && f.Annotations[choosesRun] != nil
}

// At returns the time that the flag of AddAtFlag gives; zero without the flag.
func At(cmd *cobra.Command) (time.Time, error) {
	if !HasAt(cmd) {
		return time.Time{}, nil
	}
	text, _ := cmd.Flags().GetString("at") // HasAt has found it
	at, err := cmdline.ParseTime(text, time.Now())
	if err != nil {
		return time.Time{}, exit.Usagef(cmd, "--at: %w", err)
	}
	if at.IsZero() { // which would choose the last run
		return time.Time{}, exit.Usagef(cmd, "--at is %s, which is before any backup", text)
	}
	cmdline.SayZone(cmd, "at")
	// A time such as -2h then means the same in every call.
	return at, cmd.Flags().Set("at", at.UTC().Format(time.RFC3339Nano))
}

// OpenRun opens the run of a backup copy that --at chooses, or else the last, and says on stderr which that is.
func OpenRun(ctx context.Context, cmd *cobra.Command, store segment.Store) (*backup.View, error) {
	at, err := At(cmd)
	if err != nil {
		return nil, err
	}
	v, err := backup.OpenAt(ctx, store, at)
	if err != nil {
		return nil, RunError(err)
	}
	SayRun(cmd, v.Run())
	return v, nil
}

// SayRun tells on stderr which run of a backup the command uses, and what that is known to lack.
func SayRun(cmd *cobra.Command, run backup.RunInfo) {
	w := cmd.ErrOrStderr()
	fmt.Fprintf(w, "using %s\n", run)
	if run.Damaged > 0 {
		fmt.Fprintf(w, "warning: objects that this run found damaged or missing in the cluster's bucket: %d\n", run.Damaged)
	}
	if run.Incomplete > 0 {
		fmt.Fprintf(w, "warning: logs whose newest entries this run may lack, because they were only in journals: %d\n", run.Incomplete)
	}
}

// RunError adds the exit code and advice to an error about a run that a copy does not hold. It returns others as they are.
func RunError(err error) error {
	if errors.Is(err, backup.ErrNoRun) || errors.Is(err, backup.ErrRunGone) {
		return exit.Advise(exit.WithCode(exit.NotFound, err), "wpd backup list --bucket COPY shows the runs")
	}
	return err
}
