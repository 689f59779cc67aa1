package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/node"
)

// stderrOf runs a command that must succeed.
func stderrOf(w *clitest.World, command string, more ...string) string {
	w.T.Helper()
	code, _, stderr := w.Run(append(strings.Fields(command), more...)...)
	require.Zero(w.T, code, "%s: %s", command, stderr)
	return stderr
}

func TestShowSaysThatATopicWasRestored(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		shown := func(topic string) string { return w.OK("topic", "show", topic) + w.OK("log", "show", topic+"~1") }
		w.OK("topic", "create", "shop/t", "--partitions", "2")
		w.OK("append", "shop/t~1", clitest.InputFile(t, "1\n"))
		w.OK("topic", "fork", "shop/t", "earlier")
		w.OK("topic", "delete", "shop/t", "--yes")
		w.OK("trash", "restore", "shop/t")
		w.OK("topic", "fork", "shop/t", "later")

		require.Regexp(t, `(?s)restored +from the trash; its id was 1\n.*restored +from the trash, at LSN 2; its id was 2\n`, shown("shop/t"))
		require.NotContains(t, shown("shop/t"), "fork of")
		require.Equal(t, 2, strings.Count(shown("earlier"), "which was restored from the trash since"))
		require.NotRegexp(t, "deleted|restored", shown("later"))
	})
}

func TestWarningOfTooFewNodesForJournals(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		for copies, warning := range map[int]string{
			0: "acknowledged from the bucket unless it runs with --journal-copies 1", // the node reports no settings
			1: "",
			3: "acknowledged from the bucket; add nodes, or restart with --journal-copies 1",
		} {
			dir := t.TempDir()
			config := node.Config{Bucket: connect.FileURL(filepath.Join(dir, "objects")), DataDir: filepath.Join(dir, "node"), JournalCopies: copies}
			if copies != 0 {
				config.Settings = []node.Setting{{Key: "journal_copies", Value: fmt.Sprint(copies)}}
			}
			w := base.Serve(config)

			require.NotContains(t, stderrOf(w, "log create a")+stderrOf(w, "topic create b"), "warning")
			for _, command := range []string{
				"log set a --durability journal", "log create c --durability journal",
				"topic set b --config wpd.durability=journal", "topic create d --durability journal",
			} {
				said := stderrOf(w, command)
				require.Contains(t, said, warning, command)
				require.Equal(t, warning != "", strings.Contains(said, "warning"), "%s: %s", command, said)
			}
		}
	})
}

func TestWarningOfAZoneThatNoNodeCanHave(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		const warning = `warning: no node can be in the zone "eu west"`
		require.Contains(t, stderrOf(w, "log create a --zone", "eu west"), warning)
		require.Regexp(t, `zone +eu west\n`, w.OK("log", "show", "a"))
		require.Contains(t, stderrOf(w, "topic create b --config", "wpd.zone=eu west"), warning)
		require.NotContains(t, stderrOf(w, "log set a --zone eu-west_1.a"), "warning")
	})
}

func TestListsSayWhatTheyCount(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("log", "create", "a")
		w.OK("cursor", "set", "a", "c", "earliest")
		w.OK("group", "reset", "g", "--topic", "a", "--to", "earliest")
		lists := []string{"log", "cursor", "group"}
		for _, list := range lists {
			require.Empty(t, stderrOf(w, list+" list"), "%s: there is nothing to count", list)
		}

		w.OK("append", "a", clitest.InputFile(t, "1\n"))
		for _, list := range lists {
			require.Regexp(t, `^note: (ENTRIES|LAG) includes any transaction markers.*\n$`, stderrOf(w, list+" list"))
			require.NotContains(t, w.OK(list, "list"), "markers", "the table stays as scripts know it")
			require.Empty(t, stderrOf(w, list+" list -o json"))
		}
		require.Contains(t, w.OK("log", "show", "a"), "chunks of large values")
	})
}
