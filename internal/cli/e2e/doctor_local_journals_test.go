package e2e

import (
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/testcluster/fakes3"
)

func TestLocalJournalsOfRemoteBucket(t *testing.T) {
	const warning = "if this machine or container is lost"
	fakes3.Setenv(t)
	server := httptest.NewServer(fakes3.New())
	defer server.Close()
	bucket := fakes3.URL(server.Listener.Addr().String(), "wpd")
	dir := t.TempDir()

	code, stdout, stderr := clitest.Run("doctor", "--quick", "--rounds", "4", "--processes", "1", "--speed=false", "--bucket", bucket, "--journal-buckets", dir)
	require.Zero(t, code, "%s%s", stdout, stderr)
	require.Regexp(t, "warning .*"+warning, stdout)

	for _, command := range [][]string{{"serve", "--stateless"}, {"doctor", "--prove", "1s"}} {
		code, _, stderr = clitest.Run(append(command, "--bucket", bucket, "--journal-buckets", dir)...)
		require.Equal(t, exit.Usage, code, stderr)
		require.Contains(t, stderr, "would be lost with this machine")
	}
}
