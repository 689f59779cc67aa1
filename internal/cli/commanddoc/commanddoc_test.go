package commanddoc

import (
	"maps"
	"slices"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"
)

func TestHelpKeepsItsText(t *testing.T) {
	require.Equal(t,
		"Grant read:\\* to \\<name> or `a*`, as \\__x\nand [docs/README.md](../../README.md) say:\n\n```\na  *\n  b\n```\n\n\\# End\n",
		paragraphs("Grant read:* to <name> or `a*`, as __x\nand docs/README.md say:\n  a  *\n    b\n\n# End"))
}

func TestPages(t *testing.T) {
	command := func(name, addrHelp string) *cobra.Command {
		cmd := &cobra.Command{Use: name, Short: "Do it", Run: func(*cobra.Command, []string) {}}
		cmd.Flags().String("addr", "", addrHelp)
		return cmd
	}
	root, log, hidden := command("wpd", ""), command("log", "another address"), command("hidden", "")
	list := command("list", "the address")
	list.Flags().IntP("limit", "n", 10, "at most `N` | all")
	hidden.Hidden = true
	log.AddCommand(list)
	root.AddCommand(log, hidden)
	connection := pflag.NewFlagSet("", pflag.ContinueOnError)
	connection.String("addr", "", "the address")

	pages := Pages(root, []SharedFlags{{Title: "connection flags", Flags: connection}})
	require.Equal(t, []string{"README.md", "log.md"}, slices.Sorted(maps.Keys(pages)))
	require.Contains(t, pages["README.md"], "| [`wpd log`](log.md) | Do it | [list](log.md#wpd-log-list) |")
	require.Contains(t, pages["README.md"], "## Connection flags\n\n| flag | meaning |\n|---|---|\n| `--addr string` | the address |")
	require.Contains(t, pages["log.md"], "```\nwpd log [flags]\nwpd log COMMAND\n```")
	require.Contains(t, pages["log.md"], "| `--addr string` | another address |", "the same name with another meaning is not shared")
	require.Contains(t, pages["log.md"], "|---|\n| `-n, --limit N` | at most N \\| all (default 10) |\n\nIt takes the [connection flags](README.md#connection-flags).")
}

func TestKeepLines(t *testing.T) {
	require.Equal(t, "a\nb\n\n      c\n      d\n\ne", KeepLines("a\nb\n  c\n  d\ne"))
}
