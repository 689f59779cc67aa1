package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

// What destroys asks on a terminal, and does nothing without the right answer.
func TestConfirmOnTerminal(t *testing.T) {
	t.Parallel()
	w := clitest.ServerWorld(t)
	w.OK("append", "a", clitest.InputFile(t, "1\n2\n3\n"), "--create")
	for _, c := range []struct {
		args, typed string
		code        int
		shown       string
		left        string
	}{
		{"log trim a --before 3", "\n", exit.Unexpected, "not confirmed; nothing was done", "1\n2\n3\n"},
		{"log trim a --before 3", "y\n", exit.Unexpected, "not confirmed", "1\n2\n3\n"},
		{"log trim a --before 3", "\x04", exit.Unexpected, "not confirmed", "1\n2\n3\n"},
		{"log trim a --before 3", "\x03", exit.Interrupted, "interrupted", "1\n2\n3\n"},
		{"log trim a --before 3", "yes\n", exit.Done, "trimmed 2 entries of log a, LSNs [1, 3)", "3\n"},
		{"log delete a", "yes\n", exit.Unexpected, "not confirmed", "3\n"},
		{"log delete a", " a \n", exit.Done, "removed log a", ""},
	} {
		x := clitest.StartTerminal(w, io.Discard, strings.Fields(c.args)...)
		x.WaitFor("to go ahead: ")
		if c.typed == "\x03" { // the pty is not the child's controlling terminal
			require.NoError(t, x.Cmd.Process.Signal(os.Interrupt))
		} else {
			x.TypeIn(c.typed)
		}
		code, shown := x.End()
		require.Equal(t, c.code, code, "%+v: %s", c, shown)
		require.Contains(t, shown, c.shown)
		require.Contains(t, shown, "this can be undone only within 1 day, with: wpd trash restore a")
		if c.left != "" {
			require.Equal(t, c.left, w.OK("read", "a"))
		}
	}
	w.Fails(exit.NotFound, "log", "show", "a")
}

// So does what begins another incarnation of a cluster: until then the present one
// goes on.
func TestRecoverOnTerminal(t *testing.T) {
	t.Parallel()
	w := clitest.EmbeddedWorld(t, t.TempDir())
	w.OK("log", "create", "a")
	restore := "cluster snapshot restore " + clitest.InputFile(t, w.Metadata())
	other := &clitest.World{T: t, Flags: []string{"--bucket", w.Bucket, "--data-dir", filepath.Join(t.TempDir(), "node")}}
	for _, c := range []struct {
		args, typed string
		code        int
		shown       string
	}{
		{"cluster recover", "yes\n", exit.Unexpected, "not confirmed; nothing was done"},
		{restore, "\n", exit.Unexpected, "not confirmed; nothing was done"},
		{restore, "n1\n", exit.Done, "incarnation 2 is ready"},
	} {
		w.OK("log", "show", "a")
		x := clitest.StartTerminal(other, io.Discard, strings.Fields(c.args)...)
		x.WaitFor("to go ahead: ")
		x.TypeIn(c.typed)
		code, shown := x.End()
		require.Equal(t, c.code, code, "%+v: %s", c, shown)
		require.Contains(t, shown, c.shown)
	}
	require.Contains(t, w.Fails(exit.Conflict, "log", "show", "a"), "goes on as incarnation 2")
}

func TestAppendOnTerminal(t *testing.T) {
	t.Setenv("NO_COLOR", "")
	w := clitest.ServerWorld(t)
	x := clitest.StartTerminal(w, nil, "append", "a", "--create")
	x.WaitFor("reading lines from the terminal; Ctrl-D ends")
	x.TypeIn("typed\n\x04")
	code, shown := x.End()
	require.Zero(t, code, shown)
	require.Contains(t, shown, "appended 1 entry, LSNs [1, 2)")
	require.Equal(t, "typed\n", w.OK("read", "a"))

	// On a terminal, even a line that had no newline gets one; titles stand
	// out, unless that is not wanted.
	w.OK("append", "a", clitest.InputFile(t, "cut"))
	_, shown = clitest.StartTerminal(w, nil, "read", "a").End()
	require.Equal(t, "typed\r\ncut\r\n", shown)
	_, shown = clitest.StartTerminal(w, nil, "log", "list").End()
	require.Contains(t, shown, "\x1b[2mname")
	_, shown = clitest.StartTerminal(w, nil, "log", "list", "--color", "never").End()
	require.NotContains(t, shown, "\x1b[")
	t.Setenv("NO_COLOR", "1")
	_, shown = clitest.StartTerminal(w, nil, "log", "list").End()
	require.Regexp(t, `^name `, shown)
}

// Long work is seen to go on, on a terminal, and leaves no trace there.
func TestProgressOnTerminal(t *testing.T) {
	t.Parallel()
	w := clitest.ServerWorld(t)
	r, in, err := os.Pipe()
	require.NoError(t, err)
	defer in.Close() //nolint:errcheck // a pipe
	x := clitest.StartTerminal(w, nil, "append", "a", fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), r.Fd()), "--create")
	_, err = io.WriteString(in, "an entry\n")
	require.NoError(t, err)
	x.WaitFor("appended 1 entry, 8 B, ")
	require.NoError(t, in.Close())
	require.NoError(t, r.Close())
	code, shown := x.End()
	require.Zero(t, code, shown)
	last := shown[strings.LastIndex(shown, "\x1b[K")+3:]
	require.True(t, strings.HasPrefix(last, "appended 1 entry, LSNs [1, 2), 8 B in "), "%q", last)
}
