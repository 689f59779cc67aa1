package demo

import (
	"os"
	"testing"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/clitest"
)

func TestMain(m *testing.M) {
	os.Exit(clitest.MainWith(m, func() []*cobra.Command {
		return []*cobra.Command{NewCommand(), NewIngestCommand()}
	}))
}
