package pgcmd

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/tools/postgres"
)

func newPGVerifyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "verify NAME",
		Short: "Read all backups and WAL, and show what can really be restored",
		Long: `Read every backup and all WAL of a database. Check each file against its backup's manifest,
and each WAL record's checksum and its link to the record before. Then print the spans
that can be restored. It changes nothing. --bucket without --data-dir reads the bucket alone.

The exit code is 7 if anything is damaged or missing, or if no backup follows a gap that
was accepted. It is 3 if there is no backup.`,
		Example: `  wpd pg verify shop
  wpd pg verify shop -o json | jq .restorable`,
	}
	connect.AddBucketAtFlag(cmd)
	return pgCommand(cmd, func(args []string) error {
		return withPGSource(cmd, func(ctx context.Context, source postgres.Source, _ *wpd.Client) error {
			say := output.NewProgress(cmd)
			var said time.Time
			v, err := postgres.Verify(ctx, source, args[0], func(done int64) {
				if time.Since(said) >= output.ProgressEvery {
					said = time.Now()
					say.Say("verifying: %s", output.Size(done))
				}
			})
			say.Clear()
			if err != nil {
				return err
			}
			if err := output.Result(cmd, v, func(w io.Writer, ink output.Ink) error { return printPGVerified(w, ink, v) }); err != nil {
				return err
			}
			return v.Err()
		})
	})
}

func printPGVerified(w io.Writer, ink output.Ink, v *postgres.Verified) error {
	var fields [][2]string
	for _, b := range v.Backups {
		state := "whole"
		if b.Problem != "" {
			state = ink.Red("cannot be restored") + ": " + b.Problem
		} else if len(b.BadPages) > 0 {
			state += ", but " + ink.Red("the server had pages with wrong checksums")
		}
		fields = append(fields, [2]string{"backup", b.ID + ": " + state})
	}
	fields = append(fields, [2]string{"WAL", output.Size(v.WALBytes) + " read"})
	for _, p := range v.Problems {
		fields = append(fields, [2]string{"problem", fmt.Sprintf("timeline %d: %s", p.Timeline, p.Problem)})
	}
	for _, g := range v.AcceptedGaps {
		fields = append(fields, [2]string{"accepted gap", fmt.Sprintf("timeline %d: from %v to %v", g.Timeline, g.From, g.To)})
	}
	return output.Fields(w, ink, append(fields, restorableFields(ink, v.Restorable)...))
}
