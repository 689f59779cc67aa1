package e2e

import (
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// aloneOnFakeTime runs a test that sets variables, so no other may run beside it.
func aloneOnFakeTime(t *testing.T, test func(t *testing.T, w *clitest.World)) {
	bubble.Test(t, func(t *testing.T) {
		network := testcluster.NewSwitch(rand.New(rand.NewPCG(1, 1)))
		test(t, clitest.OnHost(t, network.Host("127.0.0.1")))
	})
}

func TestJournalBucketsFromEnvironment(t *testing.T) {
	aloneOnFakeTime(t, func(t *testing.T, w *clitest.World) {
		s := crashedSite(t, w)
		t.Setenv("WPD_JOURNAL_BUCKETS", s.journals())
		w.Fails(exit.Conflict, s.recover("--journal-buckets=none")...)
		said := w.Said(s.recover()...)
		require.Contains(t, said, s.journals())
		require.NotContains(t, said, "WPD_JOURNAL_BUCKETS")
		s.serve(w).RequireNumbers("fast", 5)

		s = crashedSite(t, w)
		t.Setenv("WPD_JOURNAL_BUCKETS", s.journals())
		require.Contains(t, w.OK("cluster", "convert", "--to=data-dir", "--bucket", s.url("main"), "--data-dir", s.path("data")), s.journals())
	})
}

func TestRecoveryInAnotherDeploymentsEnvironment(t *testing.T) {
	aloneOnFakeTime(t, func(t *testing.T, w *clitest.World) {
		s := journalSite(t.TempDir())
		server := s.serve(w)
		server.OK("log", "create", "fast", "--durability", "journal")
		server.AppendNumbers("fast", 1, 5)
		server.OK("backup", "--to", s.url("backup"))
		server.OK("cluster", "snapshot", "save", s.path("snapshot"))
		copied := s.copyAsCrashed(t)

		const warning = "warning: WPD_JOURNAL_BUCKETS is not used"
		t.Setenv("WPD_JOURNAL_BUCKETS", s.journals())
		for _, args := range [][]string{
			{"cluster", "recover", "--from", s.url("backup"), "--bucket", s.url("new"), "--data-dir", s.path("data"), "--yes"},
			{"cluster", "convert", "--to=stateless", "--bucket", s.url("new"), "--data-dir", s.path("data")},
		} {
			require.Contains(t, w.Said(args...), warning, args)
		}
		said := w.Fails(exit.Conflict, "cluster", "snapshot", "restore", s.path("snapshot"), "--bucket", copied.url("main"), "--stateless", "--force", "--yes")
		require.Contains(t, said, warning)
		require.Contains(t, said, "journals that this recovery does not have")

		stops, err := filepath.Glob(s.path("*", "slots", "*", "stop"))
		require.NoError(t, err)
		require.Empty(t, stops, "the original's journals are not fenced")
	})
}

func TestOfflineCommandsNameIgnoredVariables(t *testing.T) {
	aloneOnFakeTime(t, func(t *testing.T, w *clitest.World) {
		for _, name := range []string{"WPD_BUCKET", "WPD_DATA_DIR", "WPD_JOURNAL_DIR", "WPD_CACHE_DIR", "WPD_KEY_STORE"} {
			t.Setenv(name, t.TempDir())
		}
		for _, args := range [][]string{{"cluster", "recover"}, {"cluster", "snapshot", "restore", "file"}, {"cluster", "convert"}} {
			said := w.Fails(exit.Usage, append(args, "--data-dir=")...)
			require.Contains(t, said, "ignores WPD_BUCKET; give --bucket", args)
			require.NotRegexp(t, "WPD_(DATA_DIR|CACHE_DIR|KEY_STORE)", said, args)
		}
		require.Contains(t, w.Fails(exit.Usage, "cluster", "recover"), "ignores WPD_JOURNAL_DIR; give --journal-dir")
	})
}
