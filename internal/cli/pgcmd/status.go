package pgcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/tools/postgres"
)

func newPGStatusCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status NAME",
		Short: "Show the lag, timelines, backups and what can be restored",
		Long: `Show a database's timelines, its backups, and the targets that can be restored.
With --dsn, PGHOST or PGSERVICE it also asks the server for the lag, and whether its
settings make commits wait for wpd. Give it the receiver's application_name, if that has
one. To see the settings of databases and roles, it also connects to a database.
--bucket without --data-dir reads the bucket alone.`,
		Example: `  wpd pg status shop --dsn 'host=db1 user=wpd'
  wpd pg status shop -o json | jq .restorable`,
	}
	text := addDSNFlag(cmd)
	connect.AddBucketAtFlag(cmd)
	return pgCommand(cmd, func(args []string) error {
		var server *postgres.DSN
		if cmd.Flags().Changed("dsn") || os.Getenv("PGHOST") != "" || os.Getenv("PGHOSTADDR") != "" || os.Getenv("PGSERVICE") != "" {
			dsn, err := postgres.ParseDSN(*text)
			if err != nil {
				return err
			}
			server = &dsn
		}
		return withPGSource(cmd, func(ctx context.Context, source postgres.Source, c *wpd.Client) error {
			s, err := postgres.ReadStatus(ctx, source, c != nil, args[0], server)
			if s == nil {
				return err
			}
			return errors.Join(err, output.Result(cmd, s, func(w io.Writer, ink output.Ink) error { return printPGStatus(w, ink, s, server != nil) }))
		})
	})
}

func printPGStatus(w io.Writer, ink output.Ink, s *postgres.Status, asked bool) error {
	fields := [][2]string{{"database", fmt.Sprintf("%s, system identifier %s, segments of %s", s.Name, s.SystemID, output.Size(int64(s.SegmentSize)))}}
	if server := s.Server; server != nil {
		commits := "wait for wpd"
		if !server.Synchronous {
			commits = ink.Red("do not wait for wpd") + ": " + server.Problem
		}
		fields = append(fields, [2]string{"lag", fmt.Sprintf("%s; the server is at %v on timeline %d", output.Size(int64(server.LagBytes)), server.Position, server.Timeline)}, [2]string{"commits", commits})
		if server.Unchecked != "" {
			fields = append(fields, [2]string{"not checked", "whether a database or a role turns synchronous_commit off: " + server.Unchecked})
		}
		receiver := "connected"
		if !server.Receiving {
			receiver = ink.Red("not connected")
		}
		fields = append(fields, [2]string{"receiver", receiver + " as the standby " + server.StandbyName})
	} else if !asked {
		fields = append(fields, [2]string{"server", "not asked; --dsn shows the lag, and whether commits wait for wpd"})
	}
	if s.Fenced {
		fields = append(fields, [2]string{"failover", "the old primary is fenced, and no receiver has reached its successor yet"})
	}
	fields = append(fields, restorableFields(ink, s.Restorable)...)
	var timelines, backups [][]string
	for _, t := range s.Timelines {
		parent := "-"
		if t.Parent != 0 {
			parent = fmt.Sprint(t.Parent)
		}
		timelines = append(timelines, []string{fmt.Sprint(t.ID), parent, t.From.String(), t.To.String(), pgStamp(t.LastStored)})
		if t.Problem != "" {
			fields = append(fields, [2]string{"problem", t.Problem})
		}
	}
	for _, b := range s.Backups {
		backups = append(backups, []string{b.ID, fmt.Sprint(b.Timeline), b.Start.String(), b.End.String(), output.Size(b.Bytes), output.Size(b.Stored)})
		if b.Problem != "" {
			fields = append(fields, [2]string{"problem", "backup " + b.ID + ": " + b.Problem})
		}
	}
	if err := output.Fields(w, ink, fields); err != nil {
		return err
	}
	fmt.Fprintln(w)
	err := output.Table(w, ink, []output.Column{{Title: "TIMELINE"}, {Title: "PARENT"}, {Title: "FROM"}, {Title: "TO"}, {Title: "LAST STORED", Left: true}}, timelines)
	if err != nil || len(backups) == 0 {
		return err
	}
	fmt.Fprintln(w)
	return output.Table(w, ink, []output.Column{{Title: "BACKUP", Left: true}, {Title: "TIMELINE"}, {Title: "START"}, {Title: "END"}, {Title: "SIZE"}, {Title: "STORED"}}, backups)
}

func pgStamp(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.UTC().Format("2006-01-02T15:04:05.000000Z")
}

func restorableFields(ink output.Ink, spans []postgres.Span) (fields [][2]string) {
	for _, span := range spans {
		text := fmt.Sprintf("from %v (%s) to %v (%s)", span.From, pgStamp(span.FromTime), span.To, pgStamp(span.ToTime))
		if span.Gap {
			text += ", " + ink.Red("then a gap")
		}
		fields = append(fields, [2]string{"restorable", text})
	}
	if len(spans) == 0 {
		fields = append(fields, [2]string{"restorable", ink.Red("nothing") + "; wpd pg backup takes a backup"})
	}
	return fields
}
