package main

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestForkAndExportFromATime(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("append", "a", clitest.InputFile(t, "1\n2\n"), "--create")
		between := time.Now().Add(time.Millisecond)
		time.Sleep(time.Until(between))
		w.OK("append", "a", clitest.InputFile(t, "3\n4\n5\n"))
		at := between.Format(time.RFC3339Nano)

		w.OK("log", "fork", "a", "b", "--at", at)
		require.Equal(t, "1\n2\n", w.OK("read", "b"))
		w.OK("log", "fork", "a", "c", "--at", "-1h")
		require.Empty(t, w.OK("read", "c"))
		require.Contains(t, w.Fails(exit.Usage, "log", "fork", "a", "d", "--at", "2200-01-01"), "lies in the future")
		require.Contains(t, w.Fails(exit.Usage, "log", "fork", "a", "d", "--at", "soon"), "want an LSN")

		offline := w.Offline()
		for _, w := range []*clitest.World{w, offline} {
			dir := t.TempDir()
			out := w.OK("export", "a", "--to", dir, "--from", at, "--where", `text != "4"`)
			require.Contains(t, out, "matched 2 of 3 entries")
			files, err := filepath.Glob(filepath.Join(dir, "day=*", "*"))
			require.NoError(t, err)
			require.Len(t, files, 1)
			require.Regexp(t, `/0+3-0+5\.parquet$`, files[0])
			require.Contains(t, w.Fails(exit.Conflict, "export", "a", "--to", dir), "--where")
		}
		require.Contains(t, w.Fails(exit.Usage, "export", "a", "--to", t.TempDir(), "--where", "time < now()"), "--from takes a time")
	})
}
