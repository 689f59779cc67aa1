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
	require.NoError(w.T, os.MkdirAll(s.path("main"), 0o700))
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

// crashedSite returns the site of a killed node whose log fast has five entries. Only its journal buckets hold the last.
func crashedSite(t *testing.T, w *clitest.World) journalSite {
	original := journalSite(t.TempDir())
	server := original.serve(w)
	server.OK("log", "create", "fast", "--durability", "journal")
	server.AppendNumbers("fast", 1, 4)
	server.AppendNumbers("fast", 5, 1) // in a later slot
	time.Sleep(time.Second)
	s := original.copyAsCrashed(t)
	for _, name := range []string{"a", "b"} {
		b, err := os.ReadFile(s.path(name, "member.json"))
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(s.path(name, "member.json"), bytes.Replace(b, []byte(original.url("main")), []byte(s.url("main")), 1), 0o600))
	}
	return s
}

func (s journalSite) path(names ...string) string {
	return filepath.Join(string(s), filepath.Join(names...))
}

func TestAcceptedLossReadsBucketsWithoutIdentity(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, w *clitest.World) {
		s := crashedSite(t, w)
		require.NoError(t, os.Remove(s.path("a", "member.json")))
		require.NoError(t, os.WriteFile(s.path("b", "member.json"), []byte("{"), 0o600))
		require.Regexp(t, "slots of the chain are left", w.Fails(exit.Conflict, s.recover("--journal-buckets", s.journals())...))
		w.Fails(exit.DataLoss, s.recover("--journal-buckets", s.journals(), "--accept-journal-loss")...)
		require.Equal(t, "1\n2\n3\n4\n5\n", s.serve(w).OK("read", "fast", "--limit", "5"))
	})
}

func TestRecoveryKeepsNoLessThanItsPreview(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, w *clitest.World) {
		for _, accept := range []bool{false, true} {
			s := crashedSite(t, w)
			r, err := node.OpenRecovery(t.Context(), node.RecoverConfig{
				Bucket: s.url("main"), Stateless: true, JournalBuckets: strings.Split(s.journals(), ","), AcceptJournalLoss: accept,
			})
			require.NoError(t, err)
			_, err = r.Look(t.Context())
			require.NoError(t, err)
			for _, name := range []string{"a", "b"} {
				slots, err := filepath.Glob(s.path(name, "slots", "*", "0*"))
				require.NoError(t, err)
				require.NoError(t, os.Remove(slots[len(slots)-1]))
			}
			_, err = r.Run(t.Context())
			require.ErrorContains(t, err, "fewer entries than the preview")
			require.NoError(t, r.Close())
		}
	})
}

func TestStartOnEmptiedMainBucketFoundsNothing(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, w *clitest.World) {
		s := crashedSite(t, w)
		require.NoError(t, os.Rename(s.path("main"), s.path("unmounted")))
		require.NoError(t, os.Mkdir(s.path("main"), 0o700)) // the mount point
		_, err := node.Open(t.Context(), node.Config{Bucket: s.url("main"), Stateless: true, JournalBuckets: strings.Split(s.journals(), ",")})
		require.ErrorContains(t, err, "the main bucket has lost or changed its deployment")
		require.NoFileExists(t, s.path("main", "cluster.json"))
	})
}

func TestAdviceOnChainThatWaitsForJournalBuckets(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, w *clitest.World) {
		s := crashedSite(t, w)
		said := w.OK("cluster", "convert", "--to", "data-dir", "--bucket", s.url("main"), "--data-dir", s.path("data"), "--journal-buckets", s.journals())
		require.Regexp(t, "now: wpd serve .* --journal-buckets ", said)

		c := node.Config{Bucket: s.url("main"), DataDir: s.path("data"), JournalBuckets: strings.Split(s.journals(), ",")}
		c.Log.UploadInterval = 10 * time.Minute
		w.Serve(c).AppendNumbers("fast", 6, 1)
		time.Sleep(time.Second)
		crashed := s.copyAsCrashed(t)
		server := w.Serve(node.Config{Bucket: crashed.url("main"), DataDir: crashed.path("data")})
		server.OK("log", "create", "other")
		server.AppendNumbers("other", 1, 1)
		_, stdout, _ := server.Run("verify")
		require.Regexp(t, "(?s)waiting for its journals.*bring those back.*--journal-buckets", stdout)
	})
}

func TestAppendGivesUpOnAChainThatCannotBeSealed(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, w *clitest.World) {
		configOf := func(s journalSite) node.Config {
			return node.Config{Bucket: s.url("main"), DataDir: filepath.Join(string(s), "node"), NoSync: true}
		}
		original := journalSite(t.TempDir())
		c := configOf(original)
		c.JournalBuckets = strings.Split(original.journals(), ",")
		server := w.Serve(c)
		server.OK("log", "create", "fast", "--durability", "journal")
		server.AppendNumbers("fast", 1, 5)
		time.Sleep(5 * time.Second)

		server = w.Serve(configOf(original.copyAsCrashed(t)))
		for _, format := range []string{"lines", "value"} {
			began := time.Now()
			said := server.Fails(exit.Unavailable, "append", "fast", clitest.InputFile(t, "6\n"), "--format", format, "--patience", "2s")
			require.Contains(t, said, "no answer within --patience")
			require.Contains(t, said, "wpd status")
			require.Less(t, time.Since(began), 5*time.Second)
		}
	})
}
