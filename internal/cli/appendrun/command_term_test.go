package appendrun_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestAppendWithTerm(t *testing.T) {
	w := clitest.ServerWorld(t)
	in := clitest.InputFile(t, "x\n")
	w.OK("append", "a", in, "--create", "--term", "3")
	require.Contains(t, w.Fails(exit.Conflict, "append", "a", in, "--term", "2"), "term 2 is over, the log is at 3")
	require.Contains(t, w.Fails(exit.Conflict, "append", "a", in, "--exclusive"), "--term 3")
	w.Fails(exit.Usage, "append", "a", in, "--term", "4294967296")
	w.OK("append", "a", in, "--term", "3")
	require.Contains(t, w.OK("log", "show", "a"), "(term 3)")
	require.Contains(t, w.OK("log", "show", "a", "-o", "json"), `"term":3`)
	require.Equal(t, "x\nx\n", w.OK("read", "a"))
}
