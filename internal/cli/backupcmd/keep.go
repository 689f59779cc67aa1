package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/cli/warn"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/backup/emptytarget"
	"github.com/wpd-io/wpd/node"
)

const day = 24 * time.Hour

// maybeMonths matches a period in minutes that may be meant as months.
var maybeMonths = regexp.MustCompile(`^\d\d?m$`)

// parseKeep returns the BackupConfig.Keep that --keep gives.
func parseKeep(cmd *cobra.Command) (time.Duration, error) {
	if !cmd.Flags().Changed("keep") {
		return 0, nil
	}
	text, _ := cmd.Flags().GetString("keep") // it was given
	if strings.EqualFold(text, "off") {
		return node.BackupKeepNone, nil
	}
	keep, err := cmdline.ParseDuration(text)
	// Elsewhere 0 means no limit, and here it would delete the history.
	if err != nil || keep < backup.KeepMin {
		return 0, exit.Usagef(cmd, "--keep is %q; want a period of at least 1s, such as 12h, 30d or 8w, or off to delete all old runs", text)
	}
	if maybeMonths.MatchString(text) {
		fmt.Fprintf(cmd.ErrOrStderr(), "note: --keep %s is %s; for months, write days, such as 180d\n", text, periodText(keep))
	}
	return keep, nil
}

// periodText spells the unit out.
func periodText(d time.Duration) string {
	for _, unit := range []struct {
		size time.Duration
		name string
	}{{day, "day"}, {time.Hour, "hour"}, {time.Minute, "minute"}, {time.Second, "second"}} {
		if d%unit.size == 0 {
			return output.Plural(int(d/unit.size), unit.name)
		}
	}
	return d.String()
}

// ruleText says what a copy with a period keeps.
func ruleText(keep time.Duration) string {
	switch keep {
	case 0:
		return "only the last run"
	case backup.KeepUnknown:
		return "every run, until --keep is given again"
	}
	return "each run for " + periodText(keep)
}

// planText says what a run does to the history.
func planText(p backup.Plan) string {
	text := "the copy keeps " + ruleText(p.Keep)
	if p.Keep != p.KeptBefore {
		text = "the copy keeps " + ruleText(p.KeptBefore) + ", and will keep " + ruleText(p.Keep)
	}
	text += fmt.Sprintf("; this run deletes %s of its %s", output.Count(p.Expired), output.Plural(int(p.Runs), "run"))
	if p.KeepIsDefault && p.Runs > p.Expired+1 {
		text += " (more if that makes room in a full target)"
	}
	if p.Held > 0 {
		text += fmt.Sprintf(", and the first run after %s deletes %s more", p.HeldUntil.Format(time.RFC3339), output.Count(p.Held))
	}
	return text
}

// approve is BackupConfig.Approve. A terminal asks before runs are deleted, and a script is warned.
func approve(cmd *cobra.Command, p backup.Plan) error {
	if p.Expired+p.Held == 0 {
		return nil
	}
	yes, _ := cmd.Flags().GetBool("yes") // NewCommand adds it
	canAsk := output.IsTerminalInput(cmd.InOrStdin()) && output.IsTerminal(cmd.ErrOrStderr())
	if canAsk && !yes {
		return cmdline.Confirm(cmd.Context(), cmd, planText(p), "delete")
	}
	fmt.Fprintln(cmd.ErrOrStderr(), "warning:", planText(p))
	return nil
}

// planJSON is what --dry-run prints with -o json. The fields that a report has too have its names.
type planJSON struct {
	DryRun            bool      `json:"dry_run"`
	KeepSecondsBefore float64   `json:"keep_seconds_before"`
	KeepSeconds       float64   `json:"keep_seconds"`
	KeepIsDefault     bool      `json:"keep_is_default,omitempty"`
	RunsBefore        uint64    `json:"runs_before"`
	ExpiredRuns       uint64    `json:"expired_runs"`
	HeldRuns          uint64    `json:"held_runs"`
	HeldUntil         time.Time `json:"held_until,omitzero"`
}

func runDry(cmd *cobra.Command, c node.BackupConfig) error {
	target, err := connect.TargetOf(cmd)
	if err != nil {
		return err
	}
	ctx, cancel := target.Context(cmd.Context())
	defer cancel()
	var serverAnswers bool
	if target.NamesServer(cmd) { // the plan itself needs only the copy
		if err := warn.CheckAdmin(ctx, cmd); errors.Is(err, wpd.ErrNotAllowed) || errors.Is(err, wpd.ErrReadOnly) {
			return err
		} else if err != nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: whether the server would allow the backup is unknown: %v\n", err)
		} else {
			serverAnswers = target.Bucket == ""
		}
	}
	p, err := node.PreviewBackup(ctx, c)
	if err != nil {
		return err
	}
	if p.Runs == 0 && serverAnswers {
		keep, err := admitEmpty(ctx, target, c)
		if err != nil {
			return err
		}
		if p.KeptBefore == 0 && keep > 0 {
			p.Keep = keep
			p.KeepIsDefault = false
		}
	} else if p.Runs == 0 {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning: the target holds no backup; if it should, is its volume mounted? With --addr, the dry run asks the cluster")
	}
	object := planJSON{
		DryRun: true, KeepSecondsBefore: p.KeptBefore.Seconds(), KeepSeconds: p.Keep.Seconds(), KeepIsDefault: p.KeepIsDefault,
		RunsBefore: p.Runs, ExpiredRuns: p.Expired, HeldRuns: p.Held, HeldUntil: p.HeldUntil,
	}
	return output.Result(cmd, object, func(w io.Writer, _ output.Ink) error {
		_, err := fmt.Fprintf(w, "%s\ndry run: nothing was copied or deleted\n", planText(p))
		return err
	})
}

// admitEmpty checks an empty target as a run would, and returns the Keep of that run.
func admitEmpty(ctx context.Context, server connect.Target, c node.BackupConfig) (time.Duration, error) {
	a, err := server.DialAdmin(ctx)
	if err != nil {
		return 0, err
	}
	defer a.Close() //nolint:errcheck // nothing is under way
	status, err := a.Status(ctx)
	if err != nil {
		return 0, err
	}
	return emptytarget.Run{URL: blobstore.Redact(c.To), Keep: c.Keep, Logger: c.Logger}.WithStatus(status).Admit(ctx)
}

// historyText says what the copy holds after a run.
func historyText(r *backup.Report) string {
	text := "keeps " + ruleText(output.Seconds(r.KeepSeconds).Round(time.Millisecond))
	if r.KeepSeconds > 0 {
		text += "; has " + output.Plural(int(r.Runs), "run")
	}
	if r.ExpiredRuns > 0 {
		text += "; deleted " + output.Plural(int(r.ExpiredRuns), "old run")
	}
	if r.LostRuns > 0 {
		text += "; has lost " + output.Plural(int(r.LostRuns), "run")
	}
	switch {
	case r.HeldRuns > 0 && r.DamagedTotal+r.LostRuns > 0:
		text += "; spares " + output.Plural(int(r.HeldRuns), "old run") + " while there is damage"
	case r.HeldRuns > 0:
		text += "; spares " + output.Plural(int(r.HeldRuns), "old run") + " " + heldText(r.HeldUntil)
	}
	return text
}

func heldText(until time.Time) string {
	return "until " + until.Format(time.RFC3339) + ", because the backups had paused or the clock had jumped"
}
