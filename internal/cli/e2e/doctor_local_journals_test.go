package e2e

import (
	"log/slog"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/tamper/fakes3"
)

func TestLocalJournalsOfRemoteBucketWarn(t *testing.T) {
	const warning = "if this machine or container is lost"
	fakes3.Setenv(t)
	server := httptest.NewServer(fakes3.New())
	defer server.Close()
	bucket := fakes3.URL(server.Listener.Addr().String(), "wpd")
	dir := t.TempDir()

	code, stdout, stderr := clitest.Run("doctor", "--quick", "--rounds", "4", "--processes", "1", "--speed=false", "--bucket", bucket, "--journal-buckets", dir)
	require.Zero(t, code, "%s%s", stdout, stderr)
	require.Regexp(t, "warning .*"+warning, stdout)

	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	require.NoError(t, err)
	logger := slog.New(slog.NewTextHandler(log, nil))
	n, err := node.Open(t.Context(), node.Config{Bucket: bucket, Stateless: true, JournalBuckets: []string{connect.FileURL(dir)}, Logger: logger})
	require.NoError(t, err)
	require.NoError(t, n.Close())
	require.NoError(t, log.Close())
	logged, err := os.ReadFile(log.Name())
	require.NoError(t, err)
	require.Regexp(t, "WARN .*"+warning, string(logged))
}
