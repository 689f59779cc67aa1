package main

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal"
)

// A node crashes and loses its only journal under a running wpd append.
func TestAppendResumesAfterAcceptedLoss(t *testing.T) {
	t.Parallel()
	dir, crashed := filepath.Join(t.TempDir(), "live"), t.TempDir()
	config := node.Config{
		Bucket: connect.FileURL(filepath.Join(dir, "objects")), DataDir: filepath.Join(dir, "node"), Listen: "127.0.0.1:0",
		JournalCopies: 1, NoSync: true, Log: wal.Config{UploadInterval: time.Hour},
	}
	n, err := node.Open(t.Context(), config)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	config.Listen = n.Addr().String()
	w := &clitest.World{T: t, Flags: []string{"--addr", config.Listen}}
	w.OK("log", "create", "a", "--durability", "journal")
	w.OK("append", "a", clitest.InputFile(t, "1\n"), "--producer", "p")
	p := w.Start("append", "a", "--producer", "p", "--resume", "-o", "json") // opening the producer uploads entry 1
	p.Send("1\n2\n")
	require.Contains(t, p.Line(), `"first_lsn":2`)

	require.NoError(t, os.CopyFS(crashed, os.DirFS(dir)))
	require.NoError(t, n.Close())
	require.NoError(t, os.RemoveAll(dir))
	require.NoError(t, os.Rename(crashed, dir))
	require.NoError(t, os.RemoveAll(filepath.Join(config.DataDir, "journal")))
	restarted, err := node.Open(t.Context(), config)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, restarted.Close()) })
	advice := regexp.MustCompile(`accept-loss (\d+)`).FindStringSubmatch(w.OK("status"))
	require.NotNil(t, advice)
	require.Contains(t, w.OK("cluster", "accept-loss", advice[1], "--yes"), "certain before LSN 2")

	p.Send("3\n")
	code, _ := p.End()
	require.Equal(t, exit.DataLoss, code, p.Said())
	w.OK("append", "a", clitest.InputFile(t, "1\n2\n3\n"), "--producer", "p", "--resume")
	require.Equal(t, "2\n3\n", w.OK("read", "a", "--from", "4294967298"))
}
