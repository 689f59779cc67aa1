package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestExpiredTombstonesAreReported(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("log", "create", "p", "--compact", "--tombstone-age", "0")
		w.OK("append", "p", "--key", "a", clitest.InputFile(t, "1\n"))
		lake := t.TempDir()
		w.OK("export", "p", "--to", lake)
		w.OK("append", "p", "--format", "json", clitest.InputFile(t, `{"key":"a","tombstone":true}
		{"key":"b","data":2}`))
		w.OK("read", "p", "--cursor", "late", "--limit", "1")
		for range 2 {
			w.OK("gc", "run", "--wait")
		}
		require.Contains(t, w.Fails(exit.Conflict, "read", "p", "--cursor", "late", "--strict"), "wpd cursor set p late earliest")
		require.Contains(t, w.Fails(exit.Conflict, "topic", "tail", "p", "--from", "1", "--strict"), "may have missed deletions")
		require.Contains(t, w.Said("topic", "read", "p", "--from", "1"), "may have missed deletions")
		require.Empty(t, w.Said("topic", "read", "p", "--strict"))
		require.Contains(t, w.Said("read", "p", "--cursor", "late"), "may have missed deletions")
		require.Empty(t, w.Said("read", "p", "--cursor", "new"))
		bucket := w.Offline()
		for _, from := range []*clitest.World{w, bucket} {
			require.Contains(t, from.Said("read", "p", "--from", "2"), "may have missed deletions")
			require.Empty(t, from.Said("read", "p"))
			from.OK("read", "p", "--strict")
			code, _, _ := from.Run("read", "p", "--from", "2", "--strict")
			require.Equal(t, exit.Conflict, code)
		}
		require.Contains(t, w.Said("export", "p", "--to", lake), "may have missed deletions")
		require.NotContains(t, w.Said("export", "p", "--to", t.TempDir()), "missed")
		require.Contains(t, w.Said("log", "hold", "p", "h"), "already cleaned before LSN 4")
		require.Contains(t, w.Said("cursor", "set", "p", "late", "2", "--hold"), "already cleaned before LSN 4")
	})
}
