package mirrorcmd_test

import (
	"os"
	"testing"

	"github.com/wpd-io/wpd/internal/cli"
	"github.com/wpd-io/wpd/internal/cli/clitest"
)

func TestMain(m *testing.M) { os.Exit(clitest.Main(m, cli.Run)) }
