package chaos

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/testcluster/figures"
)

func TestMain(m *testing.M) { os.Exit(clitest.Main(m, runBuilt)) }

// runBuilt runs a command line of clitest.Run or of a clitest.World with the built binary.
func runBuilt(_ context.Context, args []string, _ io.Reader, stdout, stderr io.Writer) int {
	binary, err := clitest.BuildOnce()
	if err == nil {
		cmd := exec.Command(binary, args...)
		cmd.Env = environ()
		cmd.Stdout, cmd.Stderr = stdout, stderr
		err = cmd.Run()
	}
	if exited, ok := errors.AsType[*exec.ExitError](err); ok {
		return exited.ExitCode()
	}
	if err != nil {
		fmt.Fprintln(stderr, err)
		return exit.Unexpected
	}
	return 0
}

// environ returns the environment for wpd. It lacks WPD_FIGURES and WPD_BINARY, which wpd would take for settings.
func environ() []string {
	return slices.DeleteFunc(os.Environ(), func(kv string) bool {
		return strings.HasPrefix(kv, figures.Env+"=") || strings.HasPrefix(kv, "WPD_BINARY=")
	})
}
