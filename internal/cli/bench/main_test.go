package bench

import (
	"os"
	"testing"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/servecmd"
)

func TestMain(m *testing.M) {
	os.Exit(clitest.MainWith(m, func() []*cobra.Command {
		serve := &cobra.Command{Use: "serve"} // for the nodes of cluster benchmarks
		servecmd.BindServe(serve)
		return []*cobra.Command{NewCommand(), serve}
	}))
}
