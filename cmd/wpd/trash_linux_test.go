package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestTrashPurgesOnlyWhatWasConfirmed(t *testing.T) {
	t.Parallel()
	w := clitest.ServerWorld(t)
	createAndDelete(w, "early")
	answer := func(word string, meanwhile ...string) int {
		terminal := clitest.StartTerminal(w, nil, "trash", "purge", "--all")
		terminal.WaitFor("early")
		terminal.WaitFor("to go ahead")
		createAndDelete(w, meanwhile...)
		terminal.TypeIn(word + "\n")
		code, _ := terminal.End()
		return code
	}
	require.Equal(t, exit.Unexpected, answer("no"))
	require.Equal(t, exit.Done, answer("yes", "late"))
	require.Equal(t, []string{"late"}, trashed(w))
}

func TestGCRunPurgesOnlyWhatWasConfirmed(t *testing.T) {
	t.Parallel()
	w := clitest.ServerWorld(t)
	createAndDelete(w, "early")
	for late, args := range map[string][]string{"started": {"gc", "run", "--keep-trash=false"}, "awaited": {"gc", "run", "--keep-trash=false", "--wait"}} {
		terminal := clitest.StartTerminal(w, nil, args...)
		terminal.WaitFor("This removes 1 item")
		createAndDelete(w, late)
		terminal.TypeIn("purge\n")
		code, shown := terminal.End()
		require.Equal(t, exit.Done, code, shown)
		require.Regexp(t, `purged\S* +1 item`, shown)
		require.Equal(t, []string{late}, trashed(w))
	}
}

// A script that is started from a terminal inherits that as its input.
func TestAScriptWithALogFileGoesOn(t *testing.T) {
	t.Parallel()
	w := clitest.ServerWorld(t)
	createAndDelete(w, "gone")
	w.OK("append", "a", clitest.InputFile(t, "1\n"), "--create")
	_, terminal := clitest.OpenTerminal(t)
	run := func(args string) (code int, said string) {
		cmd := exec.Command(os.Args[0], append(strings.Fields(args), w.Flags...)...)
		cmd.Stdin = terminal
		out, _ := cmd.CombinedOutput() // the exit code says it
		return cmd.ProcessState.ExitCode(), string(out)
	}
	for _, args := range []string{"topic set a --compact", "log set a --retention-age 1us"} {
		code, said := run(args)
		require.Equal(t, exit.Done, code, said)
		require.Contains(t, said, "warning")
	}
	code, said := run("gc run --wait --keep-trash=false")
	require.Equal(t, exit.Done, code, said)
	require.Empty(t, trashed(w))
}
