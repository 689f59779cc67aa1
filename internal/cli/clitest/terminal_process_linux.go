package clitest

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// Terminal runs a command whose stdin and stderr are a terminal.
type Terminal struct {
	t      *testing.T
	Cmd    *exec.Cmd
	master *os.File

	mu   sync.Mutex // guards seen
	seen bytes.Buffer
	over chan struct{}
}

// StartTerminal starts the command. If stdout is nil, that goes to the terminal too.
func StartTerminal(w *World, stdout io.Writer, args ...string) *Terminal {
	t := w.T
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	require.NoError(t, err)
	fd := int(master.Fd())
	require.NoError(t, unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0))
	n, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	require.NoError(t, err)
	slave, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|unix.O_NOCTTY, 0)
	require.NoError(t, err)
	defer slave.Close() //nolint:errcheck // the child has it
	x := &Terminal{t: t, master: master, over: make(chan struct{}), Cmd: exec.Command(os.Args[0], append(args, w.Flags...)...)}
	x.Cmd.Env = append(os.Environ(), "TERM=xterm")
	x.Cmd.Stdin = slave
	x.Cmd.Stdout = stdout
	x.Cmd.Stderr = slave
	if stdout == nil {
		x.Cmd.Stdout = slave
	}
	require.NoError(t, x.Cmd.Start())
	go func() {
		defer close(x.over)
		b := make([]byte, 4096)
		for {
			n, err := master.Read(b)
			x.mu.Lock()
			x.seen.Write(b[:n])
			x.mu.Unlock()
			if err != nil { // EIO, once the child is gone
				return
			}
		}
	}()
	t.Cleanup(func() {
		_ = x.Cmd.Process.Kill() // it has ended, unless the test failed
		_ = x.Cmd.Wait()
		<-x.over
		_ = master.Close()
	})
	return x
}

// screen returns all that was shown so far.
func (x *Terminal) screen() string {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.seen.String()
}

// WaitFor waits until the screen shows something.
func (x *Terminal) WaitFor(text string) {
	x.t.Helper()
	require.Eventually(x.t, func() bool { return strings.Contains(x.screen(), text) }, 20*time.Second, 5*time.Millisecond, "%q", text)
}

// TypeIn types text at the terminal.
func (x *Terminal) TypeIn(text string) {
	_, err := io.WriteString(x.master, text)
	require.NoError(x.t, err)
}

// End waits for the end, and returns the exit code and all that was shown.
func (x *Terminal) End() (int, string) {
	_ = x.Cmd.Wait() // the exit code says it
	<-x.over
	return x.Cmd.ProcessState.ExitCode(), x.screen()
}
