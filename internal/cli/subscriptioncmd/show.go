package subscriptioncmd

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/wal/api"
)

// stuckRowsMax is how many stuck entries the table has. JSON has all that the node has sent.
const stuckRowsMax = 20

func newShowCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show LOG NAME",
		Short: "Show a subscription's backlog and its stuck entries",
		Long: `Show a subscription: its settings, its backlog in LSNs, the age of its oldest entry that is not
done, and why it waits if it cannot read on.

An entry is stuck if its last attempt has failed, or if it cannot be read. The table has the
oldest 20 with their last error, and -o json the oldest 1,000.`,
		Example: `  wpd subscription show orders billing
  wpd subscription show --prefix job/ workers -o json | jq .stuck_entries`,
	}
	return action{run: func(ctx context.Context, t target) error {
		s, err := t.client.Service().Subscription(ctx, t.ref)
		if err != nil {
			return err
		}
		return output.Result(cmd, jsonlines.SubscriptionOf(s), func(w io.Writer, ink output.Ink) error {
			if err := output.Fields(w, ink, fields(ink, s)); err != nil {
				return err
			}
			return printStuck(w, ink, s)
		})
	}}.attach(cmd)
}

func fields(ink output.Ink, s api.Subscription) (all [][2]string) {
	add := func(applies bool, title, text string) {
		if applies {
			all = append(all, [2]string{title, text})
		}
	}
	backlog := output.Count(s.Backlog)
	if s.Unread && s.Ref.Prefix != "" {
		backlog += ", and what is not read yet"
	}
	add(true, "name", s.Ref.Name)
	add(s.Ref.Prefix == "", "log", s.Ref.Log)
	add(s.Ref.Prefix != "", "prefix", s.Ref.Prefix)
	add(true, "order", s.Config.Order.String())
	add(true, "attempts", attemptsText(s.Config))
	add(true, "created", output.Moment(s.Created))
	add(true, "backlog", backlog)
	add(!s.Oldest.IsZero(), "oldest", fmt.Sprintf("%s old, appended at %s", age(s.Oldest), output.Moment(s.Oldest)))
	add(true, "leased", output.Count(s.Leased))
	add(true, "stuck", output.Count(s.Stuck))
	add(s.DeadLettered > 0, "dead letters", output.Count(s.DeadLettered))
	add(s.Skipped > 0, "skipped", output.Count(s.Skipped))
	add(s.DeletedLogs > 0, "deleted logs", output.Count(s.DeletedLogs)+", with entries that were not done")
	add(s.Waiting != "", "waiting", ink.Red(output.OneLine(s.Waiting)))
	add(s.Warning != "", "warning", ink.Red(output.OneLine(s.Warning)))
	return all
}

func attemptsText(c api.SubscriptionConfig) string {
	if c.MaxAttempts == 0 {
		return "no limit"
	}
	return fmt.Sprintf("at most %d, then to log %s", c.MaxAttempts, c.DeadLetters)
}

func printStuck(w io.Writer, ink output.Ink, s api.Subscription) error {
	if len(s.StuckEntries) == 0 {
		return nil
	}
	var rows [][]string
	for _, e := range s.StuckEntries[:min(len(s.StuckEntries), stuckRowsMax)] {
		rows = append(rows, []string{e.Log, fmt.Sprint(uint64(e.LSN)), age(e.Time), fmt.Sprint(e.Attempts), nextAttempt(e), output.OneLine(e.Error)})
	}
	fmt.Fprintln(w)
	err := output.Table(w, ink, []output.Column{
		{Title: "LOG", Left: true}, {Title: "LSN"}, {Title: "AGE"}, {Title: "ATTEMPTS"}, {Title: "NEXT", Left: true}, {Title: "LAST ERROR", Left: true},
	}, rows)
	if err != nil {
		return err
	}
	if listed := uint64(len(rows)); s.Stuck > listed {
		fmt.Fprintf(w, "… and %s more\n", output.Count(s.Stuck-listed))
	}
	first := s.StuckEntries[0]
	entry := []string{fmt.Sprint(uint64(first.LSN))}
	if s.Ref.Prefix != "" {
		entry = append(entry, "--log", first.Log)
	}
	fmt.Fprintln(w)
	return output.Fields(w, ink, [][2]string{
		{"to retry now", cmdline.SubscriptionCommand("reset", s.Ref)},
		{"to skip the first", cmdline.SubscriptionCommand("skip", s.Ref, entry...)},
	})
}

func nextAttempt(e api.StuckEntry) string {
	wait := time.Until(e.RetryAt).Round(time.Second)
	switch {
	case e.RetryAt.IsZero():
		return "running"
	case wait <= 0:
		return "due"
	}
	return "in " + wait.String()
}
