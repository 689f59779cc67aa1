package main

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/tools/restore"
	"github.com/wpd-io/wpd/wal/importing"
)

// TestRestoreCommand restores a log of an embedded node into a server of another cluster, and into the node itself.
func TestRestoreCommand(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		copied := filepath.Join(t.TempDir(), "copy")
		original, w := base.NewEmbedded(t.TempDir()), base.NewServer()
		original.OK("log", "create", "orders", "--retention-age", "1h")
		original.AppendNumbers("orders", 1, 5)
		original.OK("cursor", "set", "orders", "billing", "3")
		original.OK("backup", "--to", copied)

		require.Contains(t, w.Fails(exit.Usage, "restore", "orders"), "--from is missing")
		require.Contains(t, w.Fails(exit.Usage, "restore", "orders", "--from", original.Bucket), "no copy made by wpd backup")
		require.Contains(t, w.Fails(exit.Usage, "restore", "orders~1", "--from", copied), "one partition")
		require.Contains(t, w.Fails(exit.NotFound, "restore", "order", "--from", copied), "it has orders")
		require.Contains(t, w.Fails(exit.NotFound, "restore", "orders", "--from", copied, "--at", "-1h"), "its only run")
		require.Contains(t, w.Fails(exit.Usage, "restore", "orders", "--from", copied, "--master-key-file", "key"), "no key store")
		_, names, _ := base.Run("__complete", "restore", "--from", copied, "or")
		require.Contains(t, names, "orders\n")

		require.Contains(t, w.OK("restore", "orders", "--from", copied, "--dry-run"), "would restore")
		require.Regexp(t, `(?s)orders +1 +5\n.*wpd gc resume --retention orders`, w.OK("restore", "orders", "--from", copied))
		w.RequireNumbers("orders", 5)
		w.OK("cursor", "set", "orders", "billing", "5")
		code, stdout, _ := w.Run("restore", "orders", "--from", copied, "--cursors")
		require.Equal(t, exit.Unknown, code)
		require.Contains(t, stdout, `cursor "billing" of orders: it exists already`)

		require.Contains(t, w.Fails(exit.Conflict, "log", "delete", "orders", "--yes"), "wpd gc resume --retention orders")
		w.OK("gc", "resume", "--retention", "orders")
		w.OK("log", "trim", "orders", "--before", "3", "--yes")
		code, stdout, stderr := w.Run("restore", "orders", "--from", copied)
		require.Equal(t, exit.Conflict, code)
		require.Regexp(t, `(?s)orders +3 +5\n.*LSNs 1 to 2 of orders`, stdout)
		require.Contains(t, stderr, "--as NEW")

		require.Contains(t, original.Fails(exit.Conflict, "restore", "orders", "--from", copied), "--as NEW")
		r := clitest.ObjectOf[restore.Report](original, "restore", "orders", "--from", copied, "--as", "again", "--groups", "--cursors", "-o", "json")
		require.Equal(t, []restore.Range{{Log: "again", First: 1, End: 6}}, r.Logs)
		require.Equal(t, 1, r.Cursors)
		original.RequireNumbers("again", 5)

		parts, err := filepath.Glob(filepath.Join(copied, "checkpoint-parts", "*"))
		require.NoError(t, err)
		require.NotEmpty(t, parts)
		for _, part := range parts {
			require.NoError(t, os.RemoveAll(part))
		}
		require.Contains(t, w.Fails(exit.DataLoss, "restore", "orders", "--from", copied, "--as", "third"), "another run with --at")
	})
}

func TestRestoreSaysWhatBecomesOfAMirrorsCopy(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		copied := filepath.Join(t.TempDir(), "copy")
		c := w.Client()
		imports := c.Service().Imports()
		create := func(name string) importing.Created {
			created, err := imports.Create(t.Context(), importing.Spec{Name: name, Source: importing.MirrorSourcePrefix + "c", First: []wpd.LSN{1, 1}, Topic: true})
			require.NoError(t, err)
			return created
		}
		create("running")
		stop := importing.MirrorState{StopCause: "diverged", StopReason: "the source has other records", Warnings: []string{importing.WarningUnshared}}
		require.NoError(t, imports.SetMirrorState(t.Context(), create("stopped").Logs[0], 1, stop))
		require.NoError(t, imports.Promote(t.Context(), create("promoted").Logs[0]))
		w.OK("backup", "--to", copied)

		const want = `(?s)stopped was a mirror's copy.*had stopped: the source has other records.*no shared record.*new is an ordinary topic.*no mirror writes to it`
		require.Regexp(t, want, w.OK("restore", "stopped", "--from", copied, "--as", "new", "--dry-run"))
		require.Regexp(t, want, w.OK("restore", "stopped~1", "--from", copied, "--as", "new", "--dry-run"))
		require.Regexp(t, want, w.OK("restore", "stopped", "--from", copied, "--as", "new"))
		running := w.OK("restore", "running", "--from", copied, "--as", "other", "--dry-run")
		require.Contains(t, running, "running was a mirror's copy")
		require.NotContains(t, running, "had stopped")
		require.NotContains(t, w.OK("restore", "promoted", "--from", copied, "--as", "other", "--dry-run"), "mirror's copy")
	})
}

func TestAnUnfinishedRestoreIsSeenAndCanBeDeleted(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		c := w.Client()
		imports := c.Service().Imports()
		for _, name := range []string{"t", "t2"} {
			_, err := imports.Create(t.Context(), importing.Spec{Name: name, Source: "a backup", First: []wpd.LSN{1, 1}, Topic: true, Hold: wpd.RecoveryHold})
			require.NoError(t, err)
		}

		require.Regexp(t, `t~1 .*importing`, w.OK("log", "list"))
		require.Regexp(t, `t2 .*importing`, w.OK("topic", "list"))
		time.Sleep(time.Minute) // for a checkpoint, on fake time
		for _, w := range []*clitest.World{w, w.Offline()} {
			for _, args := range [][]string{{"read", "t~1"}, {"topic", "read", "t"}, {"export", "t~0", "--to", t.TempDir()}} {
				require.Contains(t, w.Fails(exit.Conflict, args...), "--strict=false", args)
				require.Contains(t, w.Said(append(args, "--strict=false")...), "may be incomplete", args)
			}
		}
		require.Contains(t, w.Fails(exit.Conflict, "log", "fork", "t~0", "a"), "wpd log promote t")
		require.Contains(t, w.Fails(exit.Usage, "topic", "fork", "t", "b"), "wpd log promote t")

		_, err := imports.Create(t.Context(), importing.Spec{Name: "m", Source: importing.MirrorSourcePrefix + "a", First: []wpd.LSN{1}, Topic: true})
		require.NoError(t, err)
		for _, args := range [][]string{{"read", "m"}, {"topic", "read", "m"}, {"log", "fork", "m", "a"}, {"topic", "fork", "m", "b"}} {
			require.Contains(t, w.Said(args...), "may be incomplete", args)
		}
		require.NotContains(t, w.Said("read", "a"), "incomplete")

		require.Contains(t, w.Said("gc", "resume", "--retention"), "stays paused for t2")
		require.Contains(t, w.Fails(exit.Conflict, "topic", "delete", "t", "--yes"), "wpd gc resume --retention t)")
		w.Fails(exit.Usage, "gc", "resume", "t")
		w.Fails(exit.NotFound, "gc", "resume", "--retention", "u")
		require.Contains(t, w.Said("gc", "resume", "--retention", "t"), "has not finished")
		w.OK("topic", "delete", "t", "--yes")
		w.Fails(exit.Conflict, "topic", "delete", "t2", "--yes")
	})
}

func TestRestoreBringsSubscriptions(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		copied := filepath.Join(t.TempDir(), "copy")
		original, w := base.NewServer(), base.NewServer()
		original.AppendNumbers("orders", 1, 2)
		original.OK("log", "create", "dead")
		original.OK("read", "orders", "--subscription", "billing", "--order", "log")
		original.AppendNumbers("orders", 3, 3)
		original.OK("subscription", "reset", "orders", "limited", "5", "--max-attempts", "3", "--dead-letters", "dead")
		original.OK("subscription", "reset", "--prefix", "ord", "wide", "earliest")
		original.OK("backup", "--to", copied)

		code, stdout, _ := w.Run("restore", "orders", "--from", copied, "--cursors", "--dry-run")
		require.Equal(t, exit.Unknown, code)
		require.Contains(t, stdout, `subscription "limited" of orders: the log dead for its dead letters is missing`)
		require.Contains(t, w.OK("restore", "orders", "--from", copied), `subscriptions of orders, which are left out: "billing"`)
		require.Equal(t, "[]\n", w.OK("subscription", "list", "-o", "json"))

		w.OK("log", "create", "dead")
		for range 2 { // the second finds them in place
			require.Equal(t, 2, clitest.ObjectOf[restore.Report](w, "restore", "orders", "--from", copied, "--cursors").Subscriptions)
		}
		require.Contains(t, w.OK("subscription", "show", "orders", "limited"), "at most 3, then to log dead")
		require.Equal(t, "3\n4\n5\n", w.OK("read", "orders", "--subscription", "billing", "--order", "log"))

		code, stdout, _ = w.Run("restore", "orders", "--from", copied, "--cursors")
		require.Equal(t, exit.Unknown, code)
		require.Contains(t, stdout, `subscription "billing" of orders: it exists already`)
		require.Empty(t, w.OK("read", "orders", "--subscription", "billing"), "it was not moved back")
	})
}
