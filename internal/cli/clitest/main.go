package clitest

import (
	"context"
	"flag"
	"io"
	"os"
	"slices"
	"testing"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/memory"
	"github.com/wpd-io/wpd/internal/dev/testenv"
)

// RunEnv makes the test binary run as wpd: commands start themselves again.
const RunEnv = "WPD_TEST_RUN"

// memoryLimit is Go's soft limit for the test's process. Child processes set their own.
const memoryLimit = 1 << 30

// program is the command line under test.
var program cmdline.Program

// Main runs the tests against a command line and returns their exit code.
// If a test started this process, Main runs the command line and exits.
func Main(m *testing.M, run cmdline.Program) int {
	if os.Getenv(RunEnv) != "" && !slices.Contains(os.Args, "-test.fuzzworker") {
		os.Exit(cmdline.RunProcess(run))
	}
	testenv.Prepare()
	if flag.Lookup("test.bench").Value.String() == "" { // a benchmark measures a command under its own limit
		memory.FixLimit(memoryLimit)
	}
	os.Setenv(RunEnv, "1") //nolint:errcheck // for our children
	program = run
	code := m.Run()
	if builtDir != "" {
		_ = os.RemoveAll(builtDir) // a temporary directory
	}
	return code
}

// Run runs a command line in this process, on the system's network.
func Run(args ...string) (code int, stdout, stderr string) { return new(World).Run(args...) }

// RunTo is Run with the given streams.
func RunTo(args []string, stdout, stderr io.Writer) int {
	return new(World).RunTo(args, stdout, stderr)
}

// MainWith is Main for a wpd that has only the given commands. It calls commands
// for each command line, because commands keep the values of their flags.
func MainWith(m *testing.M, commands func() []*cobra.Command) int {
	return Main(m, func(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
		root := &cobra.Command{Use: "wpd"}
		cmdline.InitRoot(root)
		root.AddCommand(commands()...)
		root.SetIn(stdin)
		root.SetOut(stdout)
		root.SetErr(stderr)
		return cmdline.Execute(ctx, root, args)
	})
}
