package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestAppendWithTerm(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		in := clitest.InputFile(t, "x\n")
		w.OK("append", "a", in, "--create", "--term", "3")
		require.Contains(t, w.Fails(exit.Conflict, "append", "a", in, "--term", "2"), "term 2 is over, the log is at 3")
		require.Contains(t, w.Fails(exit.Conflict, "append", "a", in, "--exclusive"), "--term 3")
		w.Fails(exit.Usage, "append", "a", in, "--term", "18446744073709551616")
		w.OK("append", "a", in, "--term", "3")
		require.Contains(t, w.OK("log", "show", "a"), "(term 3)")
		require.Contains(t, w.OK("log", "show", "a", "-o", "json"), `"term":3`)
		require.Equal(t, "x\nx\n", w.OK("read", "a"))
	})
}

func TestAppendWithTermOf64Bits(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		const term, lower = "18446744073709551615", "18446744073709551614"
		in := clitest.InputFile(t, "x\n")
		w.OK("append", "a", in, "--create", "--term", term)
		require.Contains(t, w.Fails(exit.Conflict, "append", "a", in, "--term", lower), "term "+lower+" is over, the log is at "+term)
		require.Contains(t, w.Fails(exit.Conflict, "append", "a", in), "--term with the term of wpd log show a")
		require.Contains(t, w.OK("log", "show", "a"), "(term "+term+")")
		require.Contains(t, w.OK("log", "show", "a", "-o", "json"), `"term":`+term)
	})
}
