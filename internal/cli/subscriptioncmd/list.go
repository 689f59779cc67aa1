package subscriptioncmd

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
)

func newListCommand() *cobra.Command {
	var prefix string
	cmd := &cobra.Command{
		Use:     "list [LOG]",
		Aliases: []string{"ls"},
		Short:   "List subscriptions with their backlog",
		Long: `List the subscriptions of a log, or all that you may see. With --prefix, list those whose log
or prefix begins with that text. In the table, a prefix ends with *.

BACKLOG counts the LSNs that are not done. A + after it means that the subscription has not
read its prefix to the end, so there may be more. OLDEST is the age of the oldest entry that is
not done. STUCK counts the entries whose last attempt has failed, or that cannot be read.`,
		Example: `  wpd subscription list
  wpd subscription list orders -o json
  wpd subscription list --prefix job/`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 && cmd.Flags().Changed("prefix") {
				return errors.New("--prefix and a log exclude each other; give one of them")
			}
			return cobra.MaximumNArgs(1)(cmd, args)
		},
		ValidArgsFunction: lookup.CompleteLogs,
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return connect.WithClient(cmd, func(ctx context.Context, c *wpd.Client) error {
			var onlyLog string
			if len(args) > 0 {
				log, err := lookup.Log(ctx, c, args[0])
				if err != nil {
					return err
				}
				onlyLog = log.Name()
			}
			all := []jsonlines.Subscription{}
			for s, err := range c.Subscriptions(ctx, cmp.Or(onlyLog, prefix)) {
				if err != nil {
					return err
				}
				if onlyLog == "" || s.Ref.Log == onlyLog {
					all = append(all, jsonlines.SubscriptionOf(s))
				}
			}
			return output.Result(cmd, all, func(w io.Writer, ink output.Ink) error { return printList(w, ink, all) })
		})
	}
	cmd.Flags().StringVar(&prefix, "prefix", "", "only subscriptions whose log or prefix begins with this text")
	connect.AddFlags(cmd)
	return cmd
}

func printList(w io.Writer, ink output.Ink, all []jsonlines.Subscription) error {
	var rows [][]string
	for _, s := range all {
		source := s.Log
		if s.Prefix != "" {
			source = s.Prefix + "*"
		}
		backlog := output.Count(s.Backlog)
		if s.Unread && s.Prefix != "" {
			backlog += "+"
		}
		note := "-"
		if s.Waiting != "" {
			note = "waiting"
		} else if s.Warning != "" {
			note = "warning"
		}
		rows = append(rows, []string{source, s.Name, s.Order, backlog, age(s.Oldest), output.Count(s.Leased), output.Count(s.Stuck), note})
	}
	return output.Table(w, ink, []output.Column{
		{Title: "SOURCE", Left: true}, {Title: "SUBSCRIPTION", Left: true}, {Title: "ORDER", Left: true},
		{Title: "BACKLOG"}, {Title: "OLDEST"}, {Title: "LEASED"}, {Title: "STUCK"}, {Title: "NOTE", Left: true},
	}, rows)
}

// age returns how long ago t was, by this machine's clock.
func age(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return max(0, time.Since(t)).Round(time.Second).String()
}
