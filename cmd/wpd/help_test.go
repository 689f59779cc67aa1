package main

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/entryformat"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

// Every command says how it is used: what for, the long of it, and an example.
func TestHelp(t *testing.T) {
	root := cli.New(nil, io.Discard, io.Discard)
	n := 0
	eachCommand(root, func(cmd *cobra.Command) {
		if cmd.Hidden || cmd.Name() == "help" {
			return
		}
		n++
		require.NotEmpty(t, cmd.Short, cmd.CommandPath())
		require.NotEmpty(t, cmd.Example, cmd.CommandPath())
		require.Contains(t, cmd.Example, "wpd", cmd.CommandPath())
		var out bytes.Buffer
		cmd.SetOut(&out)
		require.NoError(t, cmd.Help())
		require.Contains(t, out.String(), "Examples:")
		for line := range strings.Lines(cmd.Long) {
			require.LessOrEqual(t, len([]rune(line)), 100, "%s: %s", cmd.CommandPath(), line)
		}
	})
	require.Greater(t, n, 15)
}

func TestCompletion(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		for _, name := range []string{"orders", "orders/new", "photos"} {
			w.OK("log", "create", name)
		}
		w.OK("subscription", "reset", "orders", "billing", "earliest")
		w.OK("subscription", "reset", "--prefix", "orders", "audit", "earliest")
		for args, want := range map[string][]string{
			"subscription show ph":                {"photos"},
			"subscription show orders ":           {"billing"},
			"subscription skip --prefix orders ":  {"audit"},
			"subscription delete orders billing ": nil,
			"log show ":                           {"orders", "orders/new", "photos"},
			"log show ord":                        {"orders", "orders/new"},
			"read orders/":                        {"orders/new"},
			"append p":                            {"photos"},
			"tail nosuch":                         nil,
			"log show orders ":                    nil,
			"log create ":                         nil,
			"read photos --format ":               entryformat.ForRead,
			"append photos --format l":            {"lines", "length"},
			"log list -o ":                        {"table", "json", "yaml"},
			"append photos --compress s":          {"s2"},
		} {
			words := strings.Split(args, " ")
			last := len(words) - 1
			line := append([]string{"__complete"}, words[:last]...)
			if !strings.HasPrefix(words[last-1], "-") { // otherwise it is a flag's value
				line = append(line, w.Flags...)
			}
			code, out, said := w.At().Run(append(line, words[last])...)
			require.Zero(t, code, said)
			lines := strings.Split(strings.TrimSpace(out), "\n")
			require.Equal(t, want, append([]string(nil), lines[:len(lines)-1]...), args)
		}
		for _, shell := range []string{"bash", "zsh", "fish", "powershell"} {
			code, out, said := w.At().Run("completion", shell)
			require.Zero(t, code, said)
			require.Contains(t, out, "wpd")
		}
		code, out, _ := w.At().Run("__complete", "log", "show", "--addr", "127.0.0.1:1", "")
		require.Zero(t, code)
		require.Equal(t, ":4\n", out, "no names, no files, no complaint")
	})
}

func TestManPages(t *testing.T) {
	t.Setenv("SOURCE_DATE_EPOCH", "1790000000")
	dir := filepath.Join(t.TempDir(), "man1")
	code, _, said := clitest.Run("man", dir)
	require.Zero(t, code, said)
	b, err := os.ReadFile(filepath.Join(dir, "wpd-append.1"))
	require.NoError(t, err)
	require.Contains(t, string(b), "\n  json    one object a line, as read gives it", "tables keep their lines")
	require.Contains(t, string(b), `--if-tail`)
	for _, name := range []string{"wpd", "wpd-log", "wpd-log-create", "wpd-read", "wpd-tail"} {
		require.FileExists(t, filepath.Join(dir, name+".1"))
	}
	first := string(b)
	code, _, _ = clitest.Run("man", dir)
	require.Zero(t, code)
	b, err = os.ReadFile(filepath.Join(dir, "wpd-append.1"))
	require.NoError(t, err)
	require.Equal(t, first, string(b))
	code, _, _ = clitest.Run("man", filepath.Join(clitest.InputFile(t, ""), "x"))
	require.Equal(t, exit.Unexpected, code)
}

func TestEveryConnectingCommandTakesCredentials(t *testing.T) {
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		if cmd.Flag("addr") != nil && !cmd.Hidden {
			for _, name := range []string{"tls", "tls-ca", "tls-cert", "tls-key", "token-file"} {
				require.NotNil(t, cmd.Flag(name), "%s --%s", cmd.CommandPath(), name)
			}
		}
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	visit(cli.New(nil, io.Discard, io.Discard))
}

// eachCommand calls do for a command and all below it.
func eachCommand(cmd *cobra.Command, do func(*cobra.Command)) {
	do(cmd)
	for _, sub := range cmd.Commands() {
		eachCommand(sub, do)
	}
}
