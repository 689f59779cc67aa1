package e2e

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
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		dir, crashed := filepath.Join(t.TempDir(), "live"), t.TempDir()
		config := node.Config{
			Bucket: connect.FileURL(filepath.Join(dir, "objects")), DataDir: filepath.Join(dir, "node"),
			JournalCopies: 1, NoSync: true, Log: wal.Settings{UploadInterval: time.Hour},
		}
		w := base.Serve(config)
		config.Listen = w.Node.Addr().String()
		w.OK("log", "create", "a", "--durability", "journal")
		w.OK("append", "a", clitest.InputFile(t, "1\n"), "--producer", "p")
		p := w.Go("append", "a", "--producer", "p", "--resume", "-o", "json") // opening the producer uploads entry 1
		p.Send("1\n2\n")
		require.Contains(t, p.Line(), `"first_lsn":2`)

		require.NoError(t, os.CopyFS(crashed, os.DirFS(dir)))
		require.NoError(t, w.Node.Close())
		require.NoError(t, os.RemoveAll(dir))
		require.NoError(t, os.Rename(crashed, dir))
		require.NoError(t, os.RemoveAll(filepath.Join(config.DataDir, "journal")))
		base.Serve(config)
		advice := regexp.MustCompile(`accept-loss (\d+)`).FindStringSubmatch(w.OK("status"))
		require.NotNil(t, advice)
		require.Contains(t, w.OK("cluster", "accept-loss", advice[1], "--yes"), "certain before LSN 2")

		p.Send("3\n")
		code, _ := p.End()
		require.Equal(t, exit.DataLoss, code, p.Said())
		w.OK("append", "a", clitest.InputFile(t, "1\n2\n3\n"), "--producer", "p", "--resume")
		require.Equal(t, "2\n3\n", w.OK("read", "a", "--from", "4294967298"))
	})
}

// A backup with only the first entry is restored under a running wpd append and wpd tail.
func TestCommandsEndAfterRestore(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		dir, restored := t.TempDir(), t.TempDir()
		open := func(dir, addr string) *node.Node {
			return base.Serve(node.Config{Bucket: connect.FileURL(filepath.Join(dir, "objects")), DataDir: filepath.Join(dir, "node"), Listen: addr, NoSync: true}).Node
		}
		n := open(dir, "127.0.0.1:0")
		addr := n.Addr().String()
		w, copied := base.At("--addr", addr), base.NewEmbedded(restored)
		w.OK("append", "a", clitest.InputFile(t, "1\n"), "--create", "--producer", "first")
		w.OK("backup", "--to", copied.Bucket)
		appends := []*clitest.Process{w.Go("append", "a", "-o", "json"), w.Go("append", "a", "-o", "json", "--producer", "p")}
		tail := w.Go("read", "a", "--follow", "--from", "2")
		consumer := w.Go("read", "a", "--follow", "--from", "2", "--cursor", "c")
		for _, p := range appends {
			p.Send("lost\n")
			require.Contains(t, tail.Line(), "lost")
			require.Contains(t, consumer.Line(), "lost")
			require.EqualValues(t, 1, p.NextAck().Count)
		}

		require.NoError(t, n.Close())
		copied.OK("cluster", "recover", "--yes")
		copied.OK("append", "a", clitest.InputFile(t, "2\n3\n4\n"))
		open(restored, addr)
		for _, p := range appends {
			p.Send("more\n")
			code, _ := p.End()
			require.Equal(t, exit.DataLoss, code, p.Said())
			require.Contains(t, p.Said(), "has lost")
			require.NotContains(t, p.Said(), "appended 1")
		}
		code, rest := tail.End()
		require.Equal(t, exit.DataLoss, code, tail.Said())
		require.Empty(t, rest)
		require.Contains(t, tail.Said(), "--from 2")
		code, rest = consumer.End()
		require.Equal(t, exit.DataLoss, code, consumer.Said())
		require.Empty(t, rest)
		require.Equal(t, "1\n2\n3\n4\n", w.OK("read", "a"))
	})
}
