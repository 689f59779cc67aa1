package main

import (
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
