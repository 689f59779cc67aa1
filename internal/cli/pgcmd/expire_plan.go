package pgcmd

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/cli/warn"
	"github.com/wpd-io/wpd/internal/tools/postgres"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

// expirePlan is what wpd pg expire --dry-run prints.
type expirePlan struct {
	*postgres.Expired
	DryRun bool          `json:"dry_run"`
	Logs   []warn.Report `json:"logs"` // that would be deleted or trimmed
}

// planExpiry is wpd pg expire --dry-run. clearProgress is called before anything is printed.
func planExpiry(cmd *cobra.Command, cfg postgres.ExpireConfig, clearProgress func()) error {
	return connect.WithClientAndAdmin(cmd, func(ctx context.Context, c *wpd.Client, a *client.Admin) error {
		expired, releases, err := postgres.PlanExpire(ctx, c, cfg)
		clearProgress()
		if err != nil {
			return err
		}
		plan := expirePlan{Expired: expired, DryRun: true, Logs: []warn.Report{}}
		var released [][2]string
		for _, r := range releases {
			preview := warn.Ask(ctx, cmd, a, warn.Target{Name: r.Log}, requestOf(r))
			if err := preview.Err(); err != nil {
				return err
			}
			report := preview.Report()
			report.UndoSeconds = 0 // the catalog forgets a backup for good, even if the trash has its log
			if report.Entries != nil && *report.Entries == 0 && r.Before != 0 {
				continue
			}
			plan.Logs = append(plan.Logs, report)
			label := "releases"
			for _, line := range preview.Summary() {
				released = append(released, [2]string{label, line})
				label = ""
			}
		}
		return output.Result(cmd, plan, func(w io.Writer, ink output.Ink) error {
			if err := output.Fields(w, ink, append(expiredFields(expired, ink, "would keep", "would remove"), released...)); err != nil {
				return err
			}
			_, err := fmt.Fprintln(w, connect.DryRunText)
			return err
		})
	})
}

func requestOf(r postgres.Release) *logv1.PreviewChangeRequest {
	if r.Before == 0 {
		return &logv1.PreviewChangeRequest{Change: &logv1.PreviewChangeRequest_DeleteLog{DeleteLog: &logv1.DeleteLogRequest{LogId: uint64(r.ID)}}}
	}
	trim := &logv1.TrimLogRequest{LogId: uint64(r.ID), BeforeLsn: uint64(r.Before)}
	return &logv1.PreviewChangeRequest{Change: &logv1.PreviewChangeRequest_TrimLog{TrimLog: trim}}
}
