package doctorcmd

import (
	"io"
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
	"github.com/wpd-io/wpd/testcluster/fakes3"
)

// hangUpOnProof signals this process, so no other proof may run beside it. It returns what went to stderr.
func hangUpOnProof(t *testing.T, stdout io.Writer) string {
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
	var stderr strings.Builder
	code := clitest.RunTo([]string{"doctor", "--bucket", s.url, "--prove", "1m"}, stdout, &stderr)
	require.Equal(t, exit.Interrupted, code, stderr.String())
	require.NotContains(t, stderr.String(), "try:")
	s.requireAsBefore(t)
	return stderr.String()
}

func TestProofCleansUpAfterHangup(t *testing.T) {
	var report strings.Builder
	hangUpOnProof(t, &report)
	require.Regexp(t, `(?m)^removed +everything`, report.String())
}

type closedTerminal struct{}

func (closedTerminal) Write([]byte) (int, error) { return 0, syscall.EIO }

func TestProofOnClosedTerminalDoesNotBlameTheStore(t *testing.T) {
	require.Contains(t, hangUpOnProof(t, closedTerminal{}), "its objects are removed, but the report is lost")
}
