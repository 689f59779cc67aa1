package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
)

func TestLogSnapshot(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		state := clitest.InputFile(t, "state")
		w.OK("append", "a", clitest.InputFile(t, "1\n2\n3\n"), "--create", "--exclusive")
		w.Fails(exit.NotFound, "log", "snapshot", "get", "a")
		w.Fails(exit.NotFound, "log", "snapshot", "delete", "a")
		w.Fails(exit.Usage, "log", "snapshot", "save", "a", state)
		w.Fails(exit.Usage, "log", "snapshot", "save", "a", state, "--through", "1", "--before", "2")
		w.Fails(exit.NotFound, "log", "snapshot", "save", "a", state, "--through", "4")

		first := w.OK("log", "snapshot", "save", "a", state, "--through", "1", "-o", "json")
		require.Contains(t, first, `"next_lsn":2`)
		require.Contains(t, w.Fails(exit.Usage, "log", "snapshot", "save", "a", state, "--before", "3"), "replaces 1 snapshot")
		second := w.OK("log", "snapshot", "save", "a", state, "--before", "3", "--trim", "--yes", "-o", "json")
		w.Fails(exit.Conflict, "log", "snapshot", "save", "a", state, "--through", "1")
		require.Equal(t, first+second, w.OK("log", "snapshot", "list", "a", "-o", "json"))
		info := clitest.ObjectOf[jsonlines.Log](w, "log", "show", "a")
		require.Len(t, info.Snapshots, 2)
		require.EqualValues(t, 2, info.FirstLSN)
		require.EqualValues(t, 1, info.Generation, "the primary is not fenced")
		require.Regexp(t, `(?m)^snapshot +of the entries before LSN 3, 5 B, .*, and 1 older$`, w.OK("log", "show", "a"))
		require.Contains(t, w.Fails(exit.Conflict, "log", "trim", "a", "--before", "4"), "newest snapshot")
		require.NotContains(t, w.OK("log", "list"), "snapshot")

		code, stdout, stderr := w.Run("log", "snapshot", "get", "a")
		require.Equal(t, []any{exit.Done, "state"}, []any{code, stdout})
		require.Contains(t, stderr, "--from 3")
		path := filepath.Join(t.TempDir(), "copy")
		require.Equal(t, second, w.OK("log", "snapshot", "get", "a", path, "-o", "json"))
		copied, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Equal(t, "state", string(copied))
		w.Fails(exit.Conflict, "log", "snapshot", "get", "a", path)

		require.Equal(t, second, w.OK("log", "snapshot", "delete", "a", "--yes", "-o", "json"))
		w.Fails(exit.NotFound, "log", "snapshot", "delete", "a", "99", "--yes")
		require.Contains(t, w.Fails(exit.Usage, "log", "snapshot", "delete", "a", "2"), "cannot be restored")
	})
}

func TestLogSnapshotMetadata(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("log", "create", "a")
		save := []string{"log", "snapshot", "save", "a", clitest.InputFile(t, "state"), "--through", "0", "--yes", "--metadata"}
		w.Fails(exit.Usage, append(save, strings.Repeat("x", 1025))...)
		require.Contains(t, w.OK(append(save, "term 7", "-o", "json")...), `"metadata":"term 7"`)
		require.Contains(t, w.OK(append(save, "\x1b[2J\n\xff", "-o", "json")...), `"metadata_b64":"G1sySgr/"`)
		require.Contains(t, w.OK("log", "snapshot", "list", "a"), `"\x1b[2J\n\xff"`)
		require.Contains(t, w.OK("log", "show", "a"), `"\x1b[2J\n\xff"`)
	})
}

func TestLogSnapshotSaveGivesUp(t *testing.T) {
	testenv.FullOnly(t, "waits for timeouts in real time")
	t.Parallel()
	d := clitest.NewDevServer(t)
	d.OK("log", "create", "a")
	p := d.World.Start("log", "snapshot", "save", "a", "--through", "0", "--patience", "6s")
	p.Send(strings.Repeat("x", 3<<20)) // more than the pipes hold, so the save has begun
	d.Kill()
	p.Send("more")
	require.NoError(t, p.In.Close())
	code, _ := p.End()
	require.Equal(t, exit.Unavailable, code, p.Said())
	require.Contains(t, p.Said(), "no acknowledgement for 5")
	require.Contains(t, p.Said(), "the snapshot is not saved")
}
