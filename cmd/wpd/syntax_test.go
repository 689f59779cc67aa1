package main

import (
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestSyntaxOfEveryFlag(t *testing.T) {
	root := cli.New(nil, io.Discard, io.Discard)
	require.Zero(t, cmdline.Execute(t.Context(), root, []string{"version"}))
	texts := []string{"string", "stringSlice", "stringArray", "name", "dir", "file", "URL", "URLs", "address", "addresses", "origins", "word", "listeners", "names", "claim", "type"}
	numbers := 0
	eachCommand(root, func(cmd *cobra.Command) {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			name := cmd.CommandPath() + " --" + f.Name
			parse := func(s string) string {
				if f.Value.Set(s) != nil {
					return "refused"
				}
				return f.Value.String()
			}
			switch kind := f.Value.Type(); {
			case f.Name == "help" || slices.Contains(texts, kind):
			case kind == "bool":
				require.Equal(t, []string{"true", "false", "refused"}, []string{parse("YES"), parse("off"), parse("perhaps")}, name)
			case kind == "duration" || kind == "time":
				require.Equal(t, parse("24h"), parse("1d"), name)
				require.Equal(t, parse("10s"), parse("010s"), name)
			default:
				numbers++
				require.Equal(t, parse("10"), parse("010"), name)
				require.Equal(t, parse("33554432"), parse("033554432"), name)
				require.Equal(t, []string{"refused", "refused", "refused"}, []string{parse("0x2"), parse("0x1p25"), parse("1,5")}, name)
			}
		})
	})
	require.Greater(t, numbers, 100)
}

func TestTypedInput(t *testing.T) {
	t.Parallel()
	w := clitest.ServerWorld(t)
	w.OK("append", "a", clitest.InputFile(t, strings.Repeat("x\n", 12)), "--create=yes", "--timeout", "1d")
	lines := func(args ...string) int { return strings.Count(w.OK(append([]string{"read", "a"}, args...)...), "\n") }
	require.Equal(t, 10, lines("--limit", "010"))
	require.Equal(t, 9, lines("--to", "010", "--format", "JSON"))
	require.Equal(t, 12, lines("--from", "-7d", "--until", "latest"))
	require.Equal(t, 12, lines("--from", "2020-01-31", "--until", time.Now().AddDate(0, 0, 2).Format("2006-01-02 15:04")))
	require.Equal(t, 0, lines("--from", "latest"))
	require.Contains(t, w.Fails(exit.Usage, "read", "a", "--from", "2026-02-30"), "no such date")

	for _, args := range [][]string{{"read", "a", "--from"}, {"read", "a", "--until"}, {"tail", "a", "-n", "1", "--until"}, {"log", "trim", "a", "--before-time"}} {
		cmd := exec.CommandContext(t.Context(), os.Args[0], slices.Concat(args, []string{"2020-01-31 10:00"}, w.Flags)...)
		cmd.Env = append(os.Environ(), "TZ=UTC")
		said, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", said)
		require.Contains(t, string(said), "local time zone, UTC: 2020-01-31T10:00:00Z")
	}

	w.OK("log", "trim", "a", "--before-time", "latest", "--yes")
	require.Equal(t, 0, lines())
}

func TestVersionFlag(t *testing.T) {
	t.Parallel()
	for _, format := range []string{"table", "json"} {
		_, want, _ := clitest.Run("version", "-o", format)
		code, got, stderr := clitest.Run("--version", "-o", format)
		require.Zero(t, code, stderr)
		require.Equal(t, want, got)
	}
}

func TestCreateIfNotExistsAndLs(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		create := []string{"log", "create", "a", "--if-not-exists", "-o", "json"}
		made := w.OK(create...)
		for flag, warns := range map[string]bool{"--entry-bytes-max=1MiB": false, "--retention-age=7d": true} {
			code, stdout, stderr := w.Run(append(create, flag)...)
			require.Zero(t, code, stderr)
			require.Equal(t, made, stdout)
			require.Equal(t, warns, strings.Contains(stderr, "other settings"), stderr)
		}
		require.Contains(t, w.Fails(exit.Conflict, "log", "create", "a"), "--if-not-exists")
		w.Fails(exit.Usage, "log", "create", "a b", "--if-not-exists")
		require.Equal(t, made, w.OK("log", "ls", "-o", "json"))
	})
}
