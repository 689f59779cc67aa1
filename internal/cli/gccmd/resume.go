package gccmd

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/internal/cli/output"
)

func newGCResumeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "resume [--retention [NAME]]",
		Short: "Let compaction and deletion, or retention, go on",
		Long: `End a pause. The next background cycle, or wpd gc run, frees what has accumulated.

A recovery that finds expired entries pauses retention, with the hold ` + wpd.RecoveryHold + ` on
each log that has a limit, and so does wpd restore. --retention releases these holds instead.
The expired entries are then removed for good, so first raise the limits of the logs that
you want to keep.
An expired HTTP stream is deleted unless it has a hold of your own.

With NAME, --retention resumes only that log, or all partitions of that topic. Without it,
it resumes all logs, except those of a restore that has not finished.`,
		Example: `  wpd gc resume
  wpd gc resume --retention orders
  wpd gc resume --retention`,
		Args: func(cmd *cobra.Command, args []string) error {
			if retention, _ := cmd.Flags().GetBool("retention"); !retention { // the flag is there
				return cobra.NoArgs(cmd, args)
			}
			return cobra.MaximumNArgs(1)(cmd, args)
		},
		ValidArgsFunction: lookup.CompleteTopics,
	}
	retention := cmd.Flags().Bool("retention", false, "resume the retention that a recovery or a restore has paused")
	return onCluster(cmd, new(false), func(ctx context.Context, c *wpd.Client, args []string) error {
		if *retention {
			return resumeRetention(ctx, cmd, c, args)
		}
		if err := setGCPaused(ctx, cmd, c, false); err != nil {
			return err
		}
		warnOfPausedRetention(ctx, cmd, c)
		return nil
	})
}

func resumeRetention(ctx context.Context, cmd *cobra.Command, c *wpd.Client, names []string) error {
	var logs int
	var err error
	if len(names) > 0 {
		logs, err = resumeNamed(ctx, cmd, c, names[0])
	} else if logs, err = c.ResumeRetention(ctx); err == nil {
		warnOfUnfinishedImports(ctx, cmd, c)
	}
	if err != nil && logs > 0 {
		return exit.WithCode(exit.Unknown, fmt.Errorf("resumed the retention of %s, but not of all: %w", output.Plural(logs, "log"), err))
	}
	if err != nil {
		return err
	}
	return output.Result(cmd, map[string]int{"resumed_logs": logs}, func(w io.Writer, _ output.Ink) error {
		_, err := fmt.Fprintln(w, "resumed the retention of "+output.Plural(logs, "log"))
		return err
	})
}

// warnOfPausedRetention follows a command that has succeeded, and that the user expects to free space.
func warnOfPausedRetention(ctx context.Context, cmd *cobra.Command, c *wpd.Client) {
	switch s, err := c.GCStatus(ctx); {
	case err != nil:
		fmt.Fprintln(cmd.ErrOrStderr(), "warning: cannot tell whether retention is paused:", err)
	case s.RetentionPaused > 0:
		fmt.Fprintln(cmd.ErrOrStderr(), "warning: retention is "+notice.RetentionPausedText(s.RetentionPaused))
	}
}
