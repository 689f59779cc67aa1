package mirrorcmd

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/tools/mirror/check"
	"github.com/wpd-io/wpd/rpc/client"
)

func newCheckCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check --from BROKERS --topic PATTERN",
		Short: "Say what a mirror would not carry over, and print tokens for the ACLs",
		Long: `Look at the source and at wpd, and change nothing. A problem keeps a topic or a group
from being copied, and gives exit code 4. A warning names what will differ afterwards.
Run the command with the logins that the mirror will have.

It also prints the wpd token commands that come closest to the source's ACLs, and says
what they leave out. All other lines are comments, so the output is a shell script.`,
		Example: `  wpd mirror check --from kafka:9092 --topic '*'
  wpd mirror check --from-config client.properties --topic 'orders.*' > tokens.sh`,
		Args: cobra.NoArgs,
	}
	flags := addSourceFlags(cmd)
	connect.AddFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		opts, patterns, err := flags.parse(cmd)
		if err != nil {
			return err
		}
		return connect.WithClientAndAdmin(cmd, func(ctx context.Context, c *wpd.Client, a *client.Admin) error {
			report, err := check.Run(ctx, check.Options{Source: opts, Topics: patterns, Client: c, Admin: a})
			if err != nil {
				return explain(err)
			}
			if err := output.Result(cmd, report, func(w io.Writer, _ output.Ink) error { return printCheck(w, report) }); err != nil {
				return err
			}
			if n := countProblems(report); n > 0 {
				return exit.WithCode(exit.Conflict, fmt.Errorf("the check has found %s", output.Plural(n, "problem")))
			}
			return nil
		})
	}
	return cmd
}

func countProblems(r *check.Report) (n int) {
	for _, f := range r.Findings {
		if f.Blocks {
			n++
		}
	}
	return n
}

func printCheck(w io.Writer, r *check.Report) error {
	var out strings.Builder
	comment := func(text string) { out.WriteString("# " + output.OneLine(text) + "\n") }
	problems := countProblems(r)
	comment(fmt.Sprintf("%s with %s, and %s: %s, %s", output.Plural(r.Topics, "topic"), output.Plural(r.Partitions, "partition"),
		output.Plural(r.Groups, "group"), output.Plural(problems, "problem"), output.Plural(len(r.Findings)-problems, "warning")))
	for _, level := range []string{"problem", "warning"} {
		for _, f := range r.Findings {
			if f.Blocks == (level == "problem") {
				comment(fmt.Sprintf("%s: %s: %s", level, strings.TrimSpace(f.Kind+" "+output.OneLine(f.Name)), f.Text))
			}
		}
	}
	if len(r.TokenNotes) > 0 {
		out.WriteString("\n")
	}
	for _, note := range r.TokenNotes {
		comment(note)
	}
	for _, token := range r.Tokens {
		out.WriteString("\n")
		comment(token.Principal)
		for _, note := range token.Notes {
			comment("  " + note)
		}
		if len(token.Command) > 0 {
			out.WriteString(output.ShellWords(token.Command...) + "\n")
		}
	}
	_, err := io.WriteString(w, out.String())
	return err
}
