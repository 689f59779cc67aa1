package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/rpc"
)

func TestCursorListHasAllPages(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		client := w.Client()
		var sets errgroup.Group
		sets.SetLimit(100)
		counts := map[string]int{"none": 0, "one-page": rpc.PageMax, "two-pages": rpc.PageMax + 1}
		for name, count := range counts {
			log, err := client.Create(t.Context(), name, wpd.LogConfig{})
			require.NoError(t, err)
			for i := range count {
				sets.Go(func() error {
					_, err := log.SetCursor(t.Context(), fmt.Sprint("c", i), wpd.Earliest)
					return err
				})
			}
		}
		require.NoError(t, sets.Wait())

		all := w.OK("cursor", "list")
		for name, count := range counts {
			require.Equal(t, count, strings.Count(all, name), name)
			require.Equal(t, count, strings.Count(w.OK("cursor", "list", name), name), name)
		}
	})
}

func TestCursorCommands(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		add := func(lines string) { w.OK("append", "jobs", clitest.InputFile(t, lines), "--create") }
		type cursorJSON struct {
			NextLSN uint64 `json:"next_lsn"`
			Hold    bool   `json:"hold"`
			Trimmed bool   `json:"trimmed"`
		}
		cursor := func() cursorJSON {
			var all []cursorJSON
			require.NoError(t, json.Unmarshal([]byte(w.OK("cursor", "list", "jobs", "-o", "json")), &all))
			require.Len(t, all, 1)
			return all[0]
		}
		add("a\nb\nc\n")
		require.Equal(t, "a\nb\n", w.OK("read", "jobs", "--cursor", "c", "--limit", "2"))
		require.Regexp(t, `jobs +c +3 +1 `, w.OK("cursor", "list"))
		require.Equal(t, "c\n", w.OK("read", "jobs", "--cursor", "c", "--from", "earliest"))
		require.Empty(t, w.OK("read", "jobs", "--cursor", "c"))

		add("d\n$(bad)\nf\n")
		code, stdout, stderr := w.Run("read", "jobs", "--cursor", "c", "--batch", "1", "--exec", `grep -v bad && echo $CURSOR_LOG $CURSOR_NAME $CURSOR_FROM $CURSOR_TO`)
		require.Equal(t, 1, code)
		require.Equal(t, "d\njobs c 4 5\n", stdout)
		require.Contains(t, stderr, "the command failed for the LSNs [5, 6)")
		require.EqualValues(t, 5, cursor().NextLSN)
		require.Equal(t, "$(bad)\nf\nend\n", w.OK("read", "jobs", "--cursor", "c", "--exec", "cat; echo end"))

		w.OK("cursor", "set", "jobs", "c", "2", "--hold")
		require.True(t, cursor().Hold)
		require.Contains(t, w.Fails(exit.Conflict, "log", "trim", "jobs", "--before", "4", "--yes"), "--hold=false")
		w.OK("cursor", "set", "jobs", "c", "--hold=false")
		w.OK("log", "trim", "jobs", "--before", "4", "--yes")
		require.True(t, cursor().Trimmed)
		require.Contains(t, w.Fails(exit.NotFound, "read", "jobs", "--cursor", "c"), "wpd cursor set jobs c earliest")

		w.OK("cursor", "set", "jobs", "c", "tail")
		old := w.Go("read", "jobs", "--cursor", "c", "--follow")
		add("g\n")
		require.Equal(t, "g", old.Line())
		old.Interrupt()
		old.End()
		require.EqualValues(t, 8, cursor().NextLSN, "an interrupt commits what was printed")

		old = w.Go("read", "jobs", "--cursor", "c", "--follow")
		add("h\n")
		require.Equal(t, "h", old.Line())
		w.OK("read", "jobs", "--cursor", "c")
		add("i\n")
		code, _ = old.End()
		require.Equal(t, exit.Conflict, code, old.Said())
		require.EqualValues(t, 9, cursor().NextLSN)

		w.OK("cursor", "delete", "jobs", "c")
		w.Fails(exit.NotFound, "cursor", "delete", "jobs", "c")
		w.Fails(exit.NotFound, "cursor", "set", "jobs", "c", "99")
		for _, args := range [][]string{
			{"read", "jobs", "--exec", "cat"}, {"read", "jobs", "--cursor", ""}, {"read", "jobs", "--cursor", "a/b"},
			{"read", "jobs", "--cursor", "c", "--batch", "2"}, {"cursor", "set", "jobs", "c"}, {"cursor", "set", "jobs", "c", "0"},
		} {
			w.Fails(exit.Usage, args...)
		}
		require.NotContains(t, w.OK("log", "list"), "cursors")
		require.NotContains(t, w.At().OK("log", "list", "--bucket", w.Bucket), "cursors")
	})
}
