package e2e

import (
	"os"
	"testing"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/rootcmd"
)

func TestMain(m *testing.M) { os.Exit(clitest.Main(m, rootcmd.Run)) }
