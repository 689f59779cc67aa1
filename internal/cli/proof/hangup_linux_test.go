package proof_test

import (
	"net/http"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/testcluster/tamper/fakes3"
)

// It signals its own process, so no other proof may run beside it.
func TestProofCleansUpAfterHangup(t *testing.T) {
	fakes3.Setenv(t)
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGHUP) // also if the tests run under nohup
	defer signal.Stop(signals)
	hangUp := sync.OnceFunc(func() { assert.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGHUP)) })
	s := newStore(t, func(_ *store, _ http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/chains/") {
			hangUp()
		}
		return false
	})
	code, stdout, stderr := clitest.Run("doctor", "--bucket", s.url, "--prove", "1m")
	require.Equal(t, exit.Interrupted, code, "%s%s", stdout, stderr)
	require.Regexp(t, `(?m)^removed +everything`, stdout)
	require.NotContains(t, stderr, "error")
	s.requireAsBefore(t)
}
