package e2e

import (
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

// A script may repeat a command whose exit code says that nothing was stored.
func TestMultiThatCannotPrintSaysThatItHasCommitted(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		input := clitest.InputFile(t, `{"log":"a","data":"once"}`)
		var said strings.Builder
		code := w.RunTo([]string{"append", "--multi", "--create", "-o", "json", input}, fullDisk{}, &said)
		require.Equal(t, exit.Unknown, code, said.String())
		require.Contains(t, said.String(), "all entries are stored")
		require.Equal(t, "once\n", w.OK("read", "a"))
	})
}

func TestMultiLargerThanAMessage(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		data := strings.Repeat("x", 600_000)
		line := `{"log":"a","data":"` + data + `"}` + "\n"
		w.OK("append", "--multi", "--create", clitest.InputFile(t, line+line))
		require.Contains(t, w.Fails(exit.Limit, "append", "--multi", clitest.InputFile(t, strings.Repeat(line, 18))), "line 18")
		require.True(t, w.OK("read", "a") == data+"\n"+data+"\n")
	})
}
