package e2e

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/dev/compat"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal"
)

func TestDurabilityCommands(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		dir := t.TempDir()
		w := base.Serve(node.Config{
			Bucket: connect.FileURL(filepath.Join(dir, "objects")), DataDir: filepath.Join(dir, "node"),
			JournalCopies: 1, Log: wal.Settings{UploadInterval: time.Hour},
		})

		require.Contains(t, w.Fails(exit.Usage, "log", "create", "a", "--durability", "fast"), "want bucket or journal")
		w.OK("log", "create", "a", "--durability", "journal")
		w.OK("append", "a", clitest.InputFile(t, "1\n2\n3\n"))
		require.Regexp(t, `(?m)^tails +4 acknowledged, 1 in the bucket$`, w.OK("log", "show", "a"))
		require.Contains(t, w.OK("log", "set", "a", "--zone", "z", "-o", "json"), `"durability":"journal","fallback":false,"uploaded_tail_lsn":1`)
		require.Regexp(t, `(?m)^journal +1 log, \d+ B not uploaded`, w.OK("status"))
		require.Contains(t, w.Fails(exit.Usage, "cluster", "accept-loss", "2", "--yes"), "does not wait for journals")
		w.Fails(exit.NotFound, "cluster", "accept-loss", "99", "--yes")
		w.Fails(exit.Usage, "cluster", "accept-loss", "x", "--yes")

		w.OK("log", "set", "a", "--durability", "bucket")
		w.OK("append", "a", clitest.InputFile(t, "4\n"))
		require.Contains(t, w.OK("log", "show", "a", "-o", "json"), `"durability":"bucket","fallback":false,"uploaded_tail_lsn":5`)
	})
}

func TestStatusTellsOfFallback(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("log", "create", "a", "--durability", "journal")
		w.OK("append", "a", clitest.InputFile(t, "1\n"))
		require.Contains(t, w.OK("status"), "1 log acknowledged from the bucket instead: journals need 3 nodes")
		require.Contains(t, w.OK("log", "show", "a"), "journal, but acknowledged from the bucket")
	})
}

func TestDurabilityOnReleasedData(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		data := compat.ReleasedData(t)
		w := base.Serve(node.Config{Bucket: data.Bucket, DataDir: data.DataDir, JournalCopies: 1})
		w.OK("log", "create", "new", "--durability", "journal")
		w.OK("append", "new", clitest.InputFile(t, "1\n"))
		require.Contains(t, w.OK("status", "-o", "json"), `"journal":{"logs":1,"fallback_logs":0,`)
	})
}
