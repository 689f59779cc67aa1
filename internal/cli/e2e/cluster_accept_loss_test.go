package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/api"
)

// moveAside takes the fragment that holds a text out of a bucket, and returns a function that puts it back.
func moveAside(t *testing.T, bucket, text string) (putBack func()) {
	paths, err := filepath.Glob(filepath.Join(bucket, "chains", "*", "*"))
	require.NoError(t, err)
	for _, path := range paths {
		data, err := os.ReadFile(path)
		require.NoError(t, err)
		if strings.Contains(string(data), text) {
			require.NoError(t, os.Remove(path))
			return func() { require.NoError(t, os.WriteFile(path, data, 0o600)) }
		}
	}
	require.Fail(t, "no fragment has "+text)
	return nil
}

func TestAcceptLossEndsARepair(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		bucket := t.TempDir()
		w := base.Serve(node.Config{Bucket: connect.FileURL(bucket), DataDir: t.TempDir()})
		w.HoldJobs()
		for _, line := range []string{"the first", "the second", "the third", "the fourth", "the fifth"} {
			w.OK("append", "a", "--create", clitest.InputFile(t, line+"\n"))
		}
		w.OK("log", "fork", "a", "b")
		putBack := moveAside(t, bucket, "the second")
		code, stdout, stderr := w.Run("verify")
		require.Equal(t, exit.DataLoss, code, stderr)
		advice := regexp.MustCompile(`accept-loss (\d+)`).FindStringSubmatch(stdout + stderr)
		require.NotNil(t, advice, stdout+stderr)
		chain := advice[1]

		unconfirmed := w.Fails(exit.Usage, "cluster", "accept-loss", chain)
		require.Contains(t, unconfirmed, "lost: log a, LSNs [2, 3)")
		require.Contains(t, unconfirmed, "lost: log b, LSNs [2, 3)")
		w.Fails(exit.DataLoss, "verify")

		require.Contains(t, w.OK("cluster", "accept-loss", chain, "--yes"), "lost: log a, LSNs [2, 3)")
		require.Contains(t, w.OK("verify"), "log a@1 [2, 3)")
		require.Contains(t, w.Offline().OK("verify"), "log a@1 [2, 3)")
		code, stdout, _ = w.Offline().Run("read", "b")
		require.Equal(t, exit.DataLoss, code, "readers are still told")
		require.NotContains(t, stdout, "second")
		require.Contains(t, w.Fails(exit.Usage, "cluster", "accept-loss", chain, "--yes"), "has lost nothing that is still to be accepted")

		putBack()
		require.Contains(t, w.Offline().OK("read", "b"), "the second")
	})
}

func TestAcceptLossGivesUpOnlyWhatWasListed(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		bucket := t.TempDir()
		w := base.Serve(node.Config{Bucket: connect.FileURL(bucket), DataDir: t.TempDir()})
		w.HoldJobs()
		for _, line := range []string{"the first", "the second", "the third", "the fourth", "the fifth"} {
			w.OK("append", "a", "--create", clitest.InputFile(t, line+"\n"))
		}
		moveAside(t, bucket, "the second")
		admin := w.Admin()
		listed, err := admin.AcceptLoss(t.Context(), &adminv1.AcceptLossRequest{ChainEpoch: 1, DryRun: true})
		require.NoError(t, err)
		require.EqualValues(t, 1, listed.GetLostTotal())

		moveAside(t, bucket, "the fourth")
		_, err = admin.AcceptLoss(t.Context(), &adminv1.AcceptLossRequest{ChainEpoch: 1, Digest: listed.GetDigest()})
		require.ErrorIs(t, err, api.ErrForbidden)
		_, stdout, _ := w.Run("verify", "-o", "json")
		require.Contains(t, stdout, `"accepted_total":0`)
	})
}
