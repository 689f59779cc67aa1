package gccmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/tools/topicio"
)

func isPaused(info wpd.LogInfo) bool {
	return slices.ContainsFunc(info.Holds, func(h wpd.Hold) bool { return h.Name == wpd.RecoveryHold })
}

// logsNamed describes one log, or all partitions of a topic.
func logsNamed(ctx context.Context, c *wpd.Client, name string) (logs []wpd.LogInfo, _ error) {
	for info, err := range c.KnownLogs(ctx, name) {
		if err != nil {
			return nil, err
		}
		if topic, _ := fsm.SplitPartition(info.Name); topic == name || info.Name == name {
			logs = append(logs, info)
		}
	}
	return logs, nil
}

// resumeNamed is Client.ResumeRetention for one log or topic. It also resumes an unfinished restore, which cannot be
// deleted otherwise.
func resumeNamed(ctx context.Context, cmd *cobra.Command, c *wpd.Client, name string) (int, error) {
	if name == "" {
		return 0, exit.Usagef(cmd, "NAME is empty; want a log or topic, or leave it out to resume all")
	}
	logs, err := logsNamed(ctx, c, name)
	if spelled := lookup.LogName(name); err == nil && len(logs) == 0 && spelled != name {
		logs, err = logsNamed(ctx, c, spelled)
	}
	if err != nil {
		return 0, err
	}
	if len(logs) == 0 {
		return 0, exit.Advise(fmt.Errorf("log or topic %q: %w", name, wpd.ErrNotFound), "wpd log list shows what is there")
	}
	paused := slices.DeleteFunc(logs, func(info wpd.LogInfo) bool { return !isPaused(info) })
	var resumed atomic.Int64
	err = topicio.Each(ctx, len(paused), func(ctx context.Context, i int) error {
		log, err := c.Log(ctx, paused[i].Name)
		if err == nil {
			err = log.Release(ctx, wpd.RecoveryHold)
		}
		if err != nil && !errors.Is(err, wpd.ErrNotFound) {
			return fmt.Errorf("resume the retention of log %q: %w", paused[i].Name, err)
		}
		resumed.Add(1)
		return nil
	})
	if resumed.Load() > 0 && paused[0].Importing {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: the restore of %s has not finished, and cannot once retention has trimmed it; delete it, or run the restore again now\n", name)
	}
	return int(resumed.Load()), err
}

// warnOfUnfinishedImports names what Client.ResumeRetention has left alone.
func warnOfUnfinishedImports(ctx context.Context, cmd *cobra.Command, c *wpd.Client) {
	if s, err := c.GCStatus(ctx); err == nil && s.RetentionPaused == 0 { // this saves a listing
		return
	}
	named := make(map[string]bool)
	for info, err := range c.KnownLogs(ctx, "") {
		if err != nil {
			fmt.Fprintln(cmd.ErrOrStderr(), "warning: cannot tell whether retention stays paused for an unfinished restore:", err)
			return
		}
		if topic, _ := fsm.SplitPartition(info.Name); info.Importing && isPaused(info) && !named[topic] {
			named[topic] = true
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: retention stays paused for %s, whose restore has not finished or whose mirror is not promoted; afterwards, run wpd gc resume --retention %[1]s\n", topic)
		}
	}
}
