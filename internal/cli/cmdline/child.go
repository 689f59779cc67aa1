package cmdline

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"os"
	"os/exec"
	"strings"
)

// Child is the wpd executable once more, in a process that can be killed.
type Child struct {
	cmd    *exec.Cmd
	Stdin  io.WriteCloser
	Out    *bufio.Reader // what it prints
	stderr bytes.Buffer
}

// StartChild starts this program with other arguments. Its standard input stays
// open as long as we live, so that it can end when we do. Wait must follow.
func StartChild(ctx context.Context, args ...string) (*Child, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	c := &Child{cmd: exec.CommandContext(ctx, self, args...)}
	c.cmd.Stderr = &c.stderr
	if c.Stdin, err = c.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	stdout, err := c.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	c.Out = bufio.NewReader(stdout)
	return c, c.cmd.Start()
}

// Kill is kill -9. It does nothing to a process that is gone.
func (c *Child) Kill() { _ = c.cmd.Process.Kill() }

// Signal sends the process a signal.
func (c *Child) Signal(s os.Signal) error { return c.cmd.Process.Signal(s) }

// End lets the process see that its standard input has ended.
func (c *Child) End() { _ = c.Stdin.Close() }

// Wait waits for the end of the process, and frees what it held.
func (c *Child) Wait() error { return c.cmd.Wait() }

// Stderr is what the process wrote to its standard error, once it has ended.
func (c *Child) Stderr() string { return strings.TrimSpace(c.stderr.String()) }

// UntilInputEnds returns a context that ends when in does: how a child finds out
// that its parent wants it no more, or is gone.
func UntilInputEnds(ctx context.Context, in io.Reader) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		_, _ = io.Copy(io.Discard, in) // an error is an end, too
		cancel()
	}()
	return ctx, cancel
}
