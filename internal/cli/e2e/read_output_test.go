package e2e

import (
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

// The position of the reader is ahead of what its output has taken.
func TestReadNamesNoPositionIfItsOutputFails(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		moreThanTheBuffer := clitest.InputFile(t, strings.Repeat(strings.Repeat("x", 999)+"\n", 1000))
		w.OK("append", "--create", "a", moreThanTheBuffer)
		w.OK("topic", "create", "t")
		w.OK("topic", "append", "t", moreThanTheBuffer)
		want, _ := exit.Classify(syscall.ENOSPC)
		for _, command := range []string{"read a", "read a --limit 1", "topic read t"} {
			var stderr strings.Builder
			require.Equal(t, want, w.RunTo(strings.Fields(command), fullDisk{}, &stderr), command)
			require.Contains(t, stderr.String(), syscall.ENOSPC.Error(), command)
			require.NotContains(t, stderr.String(), "--from", command)
		}
	})
}
