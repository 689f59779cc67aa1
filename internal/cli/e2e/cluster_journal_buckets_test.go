package e2e

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
)

// journalSite is a directory with the bucket of a stateless node, and its two journal buckets.
type journalSite string

func (s journalSite) url(name string) string { return connect.FileURL(filepath.Join(string(s), name)) }
func (s journalSite) journals() string       { return s.url("a") + "," + s.url("b") }

func (s journalSite) serve(w *clitest.World) *clitest.World {
	c := node.Config{Bucket: s.url("main"), Stateless: true, JournalBuckets: strings.Split(s.journals(), ",")}
	c.Log.UploadInterval = 10 * time.Minute
	return w.Serve(c)
}

// copyAsCrashed returns a copy of the site of an idle node.
func (s journalSite) copyAsCrashed(t *testing.T) journalSite {
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS(string(s))))
	return journalSite(dir)
}

func (s journalSite) recover(more ...string) []string {
	return append([]string{"cluster", "recover", "--stateless", "--yes", "--force", "--bucket", s.url("main")}, more...)
}

func TestRecoveryAdviceOnJournalBuckets(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, w *clitest.World) {
		original := journalSite(t.TempDir())
		server := original.serve(w)
		server.OK("log", "create", "fast", "--durability", "journal")
		server.AppendNumbers("fast", 1, 5)
		time.Sleep(time.Second)
		copied, moved := original.copyAsCrashed(t), original.copyAsCrashed(t)

		require.Contains(t, w.Fails(exit.Usage, copied.recover("--journal-buckets", original.journals())...), "may be a copy")
		said := w.Fails(exit.Conflict, copied.recover()...)
		require.Contains(t, said, original.url("b"))
		require.Contains(t, said, "--journal-buckets")
		require.Contains(t, w.Fails(exit.DataLoss, copied.recover("--dry-run")...), "--journal-buckets")
		require.Contains(t, w.Fails(exit.DataLoss, copied.recover("--accept-journal-loss")...), "with --journal-buckets")

		require.Contains(t, w.Fails(exit.Usage, moved.recover("--journal-buckets", moved.journals())...), "write its new URL into member.json")
		for _, name := range []string{"a", "b"} {
			path := filepath.Join(string(moved), name, "member.json")
			b, err := os.ReadFile(path)
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(path, bytes.Replace(b, []byte(original.url("main")), []byte(moved.url("main")), 1), 0o600))
		}
		w.OK(moved.recover("--journal-buckets", moved.journals(), "--dry-run")...)
		require.Contains(t, w.Said(moved.recover("--journal-buckets", moved.journals())...), moved.journals())
		moved.serve(w).RequireNumbers("fast", 5)

		stops, err := filepath.Glob(filepath.Join(string(original), "*", "slots", "*", "stop"))
		require.NoError(t, err)
		require.Empty(t, stops)
	})
}
