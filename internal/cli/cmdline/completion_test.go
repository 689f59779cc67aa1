package cmdline

import (
	"io"
	"runtime"
	"strings"
	"testing"
	"weak"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"
)

// executeWithValues runs a command line against a subcommand that has a flag with values, and returns that flag.
func executeWithValues(t *testing.T, stdout io.Writer, args ...string) *pflag.Flag {
	root := &cobra.Command{Use: "wpd"}
	InitRoot(root)
	root.SetOut(stdout)
	root.SetErr(io.Discard)
	read := &cobra.Command{Use: "read", Run: func(*cobra.Command, []string) {}}
	read.Flags().String("format", "lines", "")
	CompleteValues(read, "format", "lines", "length", "json")
	root.AddCommand(read)
	require.Zero(t, Execute(t.Context(), root, args))
	return read.Flag("format")
}

func TestValuesAreCompleted(t *testing.T) {
	for _, request := range []string{cobra.ShellCompRequestCmd, cobra.ShellCompNoDescRequestCmd} {
		var own, inherited strings.Builder
		executeWithValues(t, &own, request, "read", "--format", "l")
		require.Equal(t, "lines\nlength\n:4\n", own.String())
		executeWithValues(t, &inherited, request, "read", "--color", "a")
		require.Equal(t, "auto\nalways\n:4\n", inherited.String())
	}
}

func TestCommandLineKeepsNoFlag(t *testing.T) {
	flag := weak.Make(executeWithValues(t, io.Discard, "read", "--format", "JSON"))
	runtime.GC()
	require.Nil(t, flag.Value())
}
