package e2e

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/warn"
	"github.com/wpd-io/wpd/internal/service/preview"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/server"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/topics"
)

// unreadLog creates the log a with three entries, and a cursor that has read the first.
func unreadLog(w *clitest.World) {
	w.OK("append", "a", clitest.InputFile(w.T, "1\n2\n3\n"), "--create")
	w.OK("cursor", "set", "a", "mailer", "2")
}

func TestDryRunChangesNothing(t *testing.T) {
	clitest.Worlds(t, func(t *testing.T, w *clitest.World) {
		unreadLog(w)
		require.Regexp(t, `^With a retention age of 1 microsecond, this releases 3 entries \(\d+ B\) of log a.*
Cursor "mailer" has not read 2 entries that would go
This can be undone.*
For 1 day, the trash also keeps .*
Dry run: nothing was changed\n$`, w.OK("log", "set", "a", "--retention-age", "1us", "--dry-run"))
		require.Contains(t, w.OK("log", "set", "a", "--retention-age", "6m", "--dry-run"), "With a retention age of 6 minutes, this releases 0 entries of log a for now\n")
		require.Contains(t, w.OK("log", "set", "a", "--compact", "--dry-run"), "With compaction by key, this releases up to 3 entries")
		require.Regexp(t, `^{"dry_run":true,"name":"a","entries":2,"bytes":[1-9]\d*,"at_most":false,"unread":\[{"kind":"cursor","name":"mailer","entries":1,`,
			w.OK("log", "trim", "a", "--before", "3", "--dry-run", "-o", "json"))
		require.Zero(t, *clitest.ObjectOf[warn.Report](w, "log", "trim", "a", "--before-time", "-1d", "--dry-run").Entries)
		require.EqualValues(t, 3, *clitest.ObjectOf[warn.Report](w, "log", "delete", "a", "--dry-run", "--yes").Entries)
		require.Contains(t, w.OK("log", "show", "a", "-o", "json"), `"config_version":1,`)
		require.Equal(t, "1\n2\n3\n", w.OK("read", "a"))
	})
}

func TestDryRunFailsAsTheCommandDoes(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		unreadLog(w)
		w.OK("log", "hold", "a", "audit", "--from", "2")
		w.OK("topic", "create", "t", "--partitions", "2")
		for _, c := range []struct {
			code int
			args []string
		}{
			{exit.Conflict, []string{"log", "trim", "a", "--before", "3"}},
			{exit.NotFound, []string{"log", "trim", "a", "--before", "9"}},
			{exit.Conflict, []string{"log", "delete", "a"}},
			{exit.Conflict, []string{"topic", "delete", "a"}},
			{exit.Usage, []string{"log", "delete", "t~1"}},
			{exit.Usage, []string{"topic", "delete", "t", "--erase"}},
			{exit.Usage, []string{"log", "set", "t~1", "--retention-age", "1d"}},
			{exit.Usage, []string{"log", "set", "a", "--zone", "tab\t"}},
			{exit.Usage, []string{"log", "set", "a", "--producer-expiry", "1s"}},
			{exit.Usage, []string{"topic", "set", "t", "--config", "wpd.encrypt=true"}},
		} {
			require.Equal(t, w.Fails(c.code, append(c.args, "--yes")...), w.Fails(c.code, append(c.args, "--dry-run")...))
		}
		require.Regexp(t, `releases 1 entry .*\nHold audit keeps log a from LSN 2 on`, w.OK("log", "set", "a", "--retention-age", "1us", "--dry-run"))
	})
}

func TestScriptIsWarnedAndGoesOn(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		unreadLog(w)
		code, out, said := w.Run("log", "set", "a", "--retention-age", "1us")
		require.Zero(t, code, said)
		require.Empty(t, out)
		require.Regexp(t, `^warning: with a retention age of 1 microsecond, this releases 3 entries .*\nwarning: cursor "mailer" has not read 2 entries`, said)
		require.NotContains(t, w.Said("log", "set", "a", "--retention-age", "1d"), "warning", "a longer limit releases nothing")
		require.Contains(t, w.Said("log", "delete", "a", "--yes"), `warning: cursor "mailer" has not read 2 entries`)
	})
}

// withoutLogs makes every preview fail.
type withoutLogs struct{ preview.Router }

func (withoutLogs) AwaitLocal(context.Context) (*wal.Service, error) { return nil, api.ErrUnavailable }

func TestFailedPreviewCallsNothingPermanent(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		n, err := node.Open(t.Context(), node.Config{Bucket: "mem://"})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, n.Close()) })
		failing, err := server.New(server.Config{
			Logs: n.Client().Service().(logservice.Router), Topics: struct{ topics.Admin }{}, Previews: &preview.Service{Router: withoutLogs{}}, ClusterID: "00000000-0000-0000-0000-000000000001",
		})
		require.NoError(t, err)
		listener := base.Listen("127.0.0.1:0")
		served := make(chan error)
		go func() { served <- failing.Serve(listener) }()
		defer func() {
			require.NoError(t, failing.Close(t.Context()))
			require.NoError(t, <-served)
		}()

		w := base.At("--addr", listener.Addr().String())
		w.OK("append", "a", clitest.InputFile(t, "1\n"), "--create")
		said := w.Said("log", "set", "a", "--retention-age", "6m", "--compact")
		require.Contains(t, said, "whether it can be undone is unknown")
		require.Contains(t, said, "will be trimmed\n")
		require.NotContains(t, said, "permanently")
	})
}

func TestWarningsSayWhatCanBeUndone(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		unreadLog(w)
		require.Contains(t, w.OK("log", "delete", "a", "--dry-run"), "This can be undone only within 1 day, with: wpd trash restore a\n")
		require.Contains(t, w.Said("log", "trim", "a", "--before", "3", "--yes"), "undo: within 1 day, with: wpd trash restore a --as NEW\n")
		_, err := w.Node.Logs().Trash().RestoreTrash(t.Context(), api.TrashRestore{Name: "a", As: "b"})
		require.NoError(t, err)
		require.Equal(t, "1\n2\n3\n", w.OK("read", "b"))

		require.NoError(t, w.Node.Logs().Trash().SetTrashWindow(t.Context(), 0))
		require.Regexp(t, `^This removes log b with 3 entries \(\d+ B\), for ever\n`, w.OK("log", "delete", "b", "--dry-run"))
		require.NotContains(t, w.Said("log", "delete", "b", "--yes"), "undo")
	})
}

func TestAnItemIsSaidToKeepSpace(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		const kept = `, the trash also keeps what retention and cleaning remove from a, so they free no space; to end that sooner: wpd trash purge a\n`
		w.AppendNumbers("a", 1, 3)
		require.Empty(t, w.Said("log", "show", "a"))
		require.Regexp(t, "For 1 day"+kept, w.OK("log", "set", "a", "--retention-bytes", "1MiB", "--dry-run"))
		require.Regexp(t, "space: for 1 day"+kept, w.Said("log", "set", "a", "--retention-bytes", "1MiB"))
		require.Regexp(t, `space: until \d.*`+kept, w.Said("log", "show", "a"))
		require.NotContains(t, w.Said("log", "delete", "a", "--yes"), "space:")
		w.AppendNumbers("a", 1, 3)
		require.Empty(t, w.Said("log", "show", "a"), "the items are those of an earlier log")
	})
}
