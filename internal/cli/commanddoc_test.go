package cli

import (
	"fmt"
	"maps"
	"slices"
	"strings"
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

	pages := commandPages(root, []flagSection{{Title: "connection flags", Flags: connection}})
	require.Equal(t, []string{"README.md", "log.md"}, slices.Sorted(maps.Keys(pages)))
	require.Contains(t, pages["README.md"], "| [`wpd log`](log.md) | Do it | [list](log.md#wpd-log-list) |")
	require.Contains(t, pages["README.md"], "## Connection flags\n\n| flag | meaning |\n|---|---|\n| `--addr string` | the address |")
	require.Contains(t, pages["log.md"], "```\nwpd log [flags]\nwpd log COMMAND\n```")
	require.Contains(t, pages["log.md"], "| `--addr string` | another address |", "the same name with another meaning is not shared")
	require.Contains(t, pages["log.md"], "|---|\n| `-n, --limit N` | at most N \\| all (default 10) |\n\nIt takes the [connection flags](README.md#connection-flags).")
}

func TestRepeatedFlagsAreDescribedOnce(t *testing.T) {
	// Each command has the flags of its arguments, which are pairs of a name and its help.
	command := func(name string, flags ...string) *cobra.Command {
		cmd := &cobra.Command{Use: name, Short: "Do it", Run: func(*cobra.Command, []string) {}}
		for pair := range slices.Chunk(flags, 2) {
			cmd.Flags().Bool(pair[0], false, pair[1])
		}
		return cmd
	}
	root, log := command("wpd"), command("log")
	log.AddCommand(
		command("create", "compact", "clean by key", "zone", "the zone"),
		command("set", "compact", "clean by key", "zone", "the zone", "yes", "do not ask"),
		command("show", "compact", "print less"),
	)
	root.AddCommand(log)
	for i := range commonPagesMin {
		root.AddCommand(command(fmt.Sprint("a", i), "yes", "do not ask"), command(fmt.Sprint("b", i), "yes", "agree"))
	}

	pages := commandPages(root, nil)
	require.Equal(t, 1, strings.Count(pages["log.md"], "clean by key"))
	require.Contains(t, pages["log.md"], "For `--compact` and `--zone`, see [`wpd log create`](#wpd-log-create).")
	require.Contains(t, pages["log.md"], "| `--compact` | print less |", "the same name with another meaning is described")
	require.Contains(t, pages["log.md"], "For `--yes`, see [the list of commands](README.md#flags-of-several-commands).")
	require.NotContains(t, pages["log.md"], "do not ask")
	require.Contains(t, pages["README.md"], "## Flags of several commands\n\n| flag | meaning |\n|---|---|\n| `--yes` | do not ask |\n")
	require.NotContains(t, pages["README.md"], "agree", "the index has one meaning for each name")
	require.Contains(t, pages["b0.md"], "| `--yes` | agree |")
}

func TestKeepLines(t *testing.T) {
	require.Equal(t, "a\nb\n\n      c\n      d\n\ne", keepLines("a\nb\n  c\n  d\ne"))
}
