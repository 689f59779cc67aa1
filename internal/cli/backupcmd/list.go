package backupcmd

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/wal/offline"
)

func newListCommand() *cobra.Command {
	var bucket string
	cmd := &cobra.Command{
		Use:   "list --bucket DIR|URL",
		Short: "List the runs that a backup holds",
		Long: `List the runs of a copy, oldest first, and say for how long it keeps them. The command
reads only the copy, and needs no server.

TIME is the value for --at that selects the run. SIZE is that of the run's entries as they
are stored, and ADDED is what the run copied; runs share the rest. For the logs of a run and
their LSNs, use wpd log list --bucket COPY --at TIME.

STATE says what was known when the run was made; wpd verify --bucket COPY checks the objects
of all runs. The exit code is 7 if the record of a run is damaged or missing.`,
		Example: `  wpd backup list --bucket s3://our-wal-backup
  wpd backup list --bucket /mnt/backup/wpd -o json | jq -r '.runs[].time'`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return runList(cmd, bucket) },
	}
	cmd.Flags().StringVar(&bucket, "bucket", "", "the copy: a directory, or file:///path, s3://, gs://, azblob://")
	cmd.Flags().Duration("timeout", 0, "give up after this long (0: never)")
	return cmd
}

// historyJSON is what the command prints with -o json.
type historyJSON struct {
	KeepSeconds float64          `json:"keep_seconds"`
	HeldUntil   time.Time        `json:"held_until,omitzero"`
	Runs        []backup.RunInfo `json:"runs"`
	MissingRuns uint64           `json:"missing_runs"`
	Damage      string           `json:"damage,omitempty"`
}

func runList(cmd *cobra.Command, bucket string) (err error) {
	if bucket == "" {
		return exit.Usagef(cmd, "--bucket is missing; want the directory or URL that wpd backup got as --to")
	}
	if bucket, err = cmdline.DirURL(bucket); err != nil {
		return exit.UsageError(cmd, err)
	}
	ctx, store, done, err := connect.OfflineBucket(cmd, bucket)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, done()) }()
	h, err := offline.ReadBackupHistory(ctx, store)
	if err != nil {
		return err
	}
	object := historyJSON{KeepSeconds: h.Keep.Seconds(), HeldUntil: h.HeldUntil, Runs: h.Runs, MissingRuns: h.Missing, Damage: h.Damage}
	if err := output.Result(cmd, object, func(w io.Writer, ink output.Ink) error { return printHistory(w, ink, h, bucket) }); err != nil {
		return err
	}
	if h.Damage != "" {
		return exit.Advise(fmt.Errorf("%w: %s, so a run after these may be lost", backup.ErrDamaged, h.Damage),
			"--at with the exact time of a listed run chooses it, and the next wpd backup goes on from these")
	}
	if h.Runs[len(h.Runs)-1].CheckpointMissing {
		return exit.Advise(fmt.Errorf("%w: the checkpoint of its last run is missing", backup.ErrDamaged), "wpd verify --bucket COPY names the next command")
	}
	lost := int(h.Missing)
	for _, run := range h.Runs {
		if run.Unreadable != "" {
			lost++
		}
	}
	if lost > 0 {
		return exit.Advise(exit.WithCode(exit.DataLoss, fmt.Errorf("%s cannot be opened", output.Plural(lost, "run"))),
			"the other runs can be used; wpd backup --to COPY --recheck takes the lost ones out of the history")
	}
	return nil
}

func printHistory(w io.Writer, ink output.Ink, h *backup.History, bucket string) error {
	var rows [][]string
	for _, run := range h.Runs {
		row := []string{"-", "-", "-", "-", stateText(run)}
		if !run.Time.IsZero() {
			row[0] = run.Time.Format(backup.TimeLayout)
		}
		if !run.Undated && run.Unreadable == "" {
			row[1] = output.Count(run.Logs)
			row[2] = output.Size(int64(run.Bytes))
			row[3] = output.Size(int64(run.CopiedBytes))
		}
		rows = append(rows, row)
	}
	columns := []output.Column{{Title: "TIME", Left: true}, {Title: "LOGS"}, {Title: "SIZE"}, {Title: "ADDED"}, {Title: "STATE", Left: true}}
	if err := output.Table(w, ink, columns, rows); err != nil {
		return err
	}
	fmt.Fprintln(w)
	fields := [][2]string{{"keeps", ruleText(h.Keep)}}
	if h.HeldUntil.After(time.Now()) && time.Since(h.Runs[0].Time) > h.Keep {
		fields = append(fields, [2]string{"spares", "old runs " + heldText(h.HeldUntil)})
	}
	if h.Missing > 0 {
		fields = append(fields, [2]string{"missing", ink.Red(output.Plural(int(h.Missing), "more run"))})
	}
	fields = append(fields, [2]string{"logs", output.ShellWords("wpd", "log", "list", "--bucket", blobstore.Redact(bucket), "--at", "TIME")})
	return output.Fields(w, ink, fields)
}

func stateText(run backup.RunInfo) string {
	switch {
	case run.Unreadable != "":
		return "unreadable: " + run.Unreadable
	case run.CheckpointMissing:
		return "its checkpoint is missing"
	case run.Undated && run.Time.IsZero():
		return "made by an earlier release"
	case run.Undated:
		return "made by an earlier release, before this time"
	}
	state := []string{"one moment"}
	if !run.OneMoment {
		state[0] = "not of one moment"
	}
	if run.Damaged > 0 {
		state = append(state, output.Plural(int(run.Damaged), "damaged object"))
	}
	if run.Incomplete > 0 {
		state = append(state, output.Plural(int(run.Incomplete), "incomplete log"))
	}
	return strings.Join(state, ", ")
}
