package mirrorcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/tools/mirror/verify"
	"github.com/wpd-io/wpd/rpc/client"
)

func newVerifyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "verify --from BROKERS --topic PATTERN",
		Short: "Compare topics and groups with their copies",
		Long: `Read both sides, and compare partitions, settings, the groups' offsets, and the offset,
key, value, headers and timestamp of every committed record. The comparison ends where
the source ended when it began, so producers and a mirror may go on.

Each topic and group gets one of these results, and the worst is the exit code:
  equal           0   everything was compared
  equal in part   0   the rest was trimmed or compacted on one side, or is newer
  incomplete      6   the copy is behind, or a part could not be read
  different       7   or 4 if only settings or the number of partitions differ`,
		Example: `  wpd mirror verify --from kafka:9092 --topic 'orders.*'
  wpd mirror verify --from-config client.properties --topic '*' -o json`,
		Args: cobra.NoArgs,
	}
	flags := addSourceFlags(cmd)
	wait := cmd.Flags().Duration("wait", 15*time.Second, "how long a running mirror gets to catch up, before a copy counts as behind")
	groups := cmd.Flags().Bool("groups", true, "compare the offsets of consumer groups")
	pairs := cmd.Flags().StringArray("config", nil, "a setting that the copies should have, as `KEY=VALUE`, in place of the source's; may be repeated")
	connect.AddFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		opts, patterns, err := flags.parse(cmd)
		if err != nil {
			return err
		}
		settings, err := parseSettings(*pairs)
		if err != nil {
			return exit.UsageError(cmd, err)
		}
		return connect.WithClientAndAdmin(cmd, func(ctx context.Context, c *wpd.Client, a *client.Admin) error {
			progress := output.NewProgress(cmd)
			report, err := verify.Run(ctx, verify.Options{
				Source: opts, Topics: patterns, Client: c, Admin: a, Wait: *wait, Settings: settings, NoGroups: !*groups,
				Progress: func(done, partitions int, records int64) {
					progress.Say("%d of %s, %s", done, output.Plural(partitions, "partition"), output.Records(uint64(records)))
				},
			})
			progress.Clear()
			if err != nil {
				return explain(err)
			}
			if err := output.Result(cmd, report, func(w io.Writer, ink output.Ink) error { return printVerify(w, ink, report) }); err != nil {
				return err
			}
			switch report.Result {
			case verify.Different:
				if !report.DataDiffer() {
					return exit.Advise(exit.WithCode(exit.Conflict, errors.New("the copy's settings or number of partitions differ from the source's")),
						"if a setting is meant to differ, give it with --config")
				}
				return exit.WithCode(exit.DataLoss, errors.New("the copy differs from the source"))
			case verify.Incomplete:
				return exit.Advise(exit.WithCode(exit.Unknown, errors.New("no difference was found, but the comparison is incomplete")),
					"if the copy is behind, let wpd mirror catch up, and verify again")
			}
			return nil
		})
	}
	return cmd
}

// findingsShown limits the lines about one topic or group. The worst findings come first.
const findingsShown = 10

func printVerify(w io.Writer, ink output.Ink, r *verify.Report) error {
	var rows [][]string
	var details strings.Builder
	add := func(kind, unit string, items []*verify.Item) {
		for _, item := range items {
			name := kind + " " + output.OneLine(item.Name)
			rows = append(rows, []string{name, output.Count(item.Partitions), output.Plural(int(item.Equal), unit), item.Result.String()})
			for _, f := range item.Findings[:min(len(item.Findings), findingsShown)] {
				where := name
				if f.Partition != nil {
					where += fmt.Sprintf(", partition %d", *f.Partition)
				}
				fmt.Fprintf(&details, "%s: %s\n", where, output.OneLine(f.Text))
			}
			if more := len(item.Findings) - findingsShown; more > 0 {
				fmt.Fprintf(&details, "%s: %d more, which -o json lists\n", name, more)
			}
		}
	}
	add("topic", "record", r.Topics)
	add("group", "offset", r.Groups)
	for _, warning := range r.Warnings {
		fmt.Fprintf(&details, "warning: %s\n", warning)
	}
	columns := []output.Column{{Title: "name", Left: true}, {Title: "partitions"}, {Title: "found equal"}, {Title: "result", Left: true}}
	if err := output.Table(w, ink, columns, rows); err != nil {
		return err
	}
	_, err := fmt.Fprintf(w, "\n%sresult: %s\n", details.String(), r.Result)
	return err
}
