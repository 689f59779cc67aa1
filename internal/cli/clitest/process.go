package clitest

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Process is a command that runs beside the test, which feeds it.
type Process struct {
	T   *testing.T
	Cmd *exec.Cmd // nil if it runs in the test's process
	In  io.WriteCloser

	out       *bufio.Reader
	stderr    safeBuffer
	interrupt func()
	wait      func() (code int)
}

// Go runs a command in this process. It is interrupted when the test ends.
func (w *World) Go(args ...string) *Process {
	ctx, interrupt := context.WithCancel(context.Background())
	in, out := newPipe(), newPipe()
	p := &Process{T: w.T, In: in, out: bufio.NewReader(out), interrupt: interrupt}
	var code int
	var running sync.WaitGroup
	running.Go(func() {
		code = w.run(ctx, args, in, out, &p.stderr)
		out.end()
	})
	p.wait = func() int {
		running.Wait()
		return code
	}
	late := time.AfterFunc(ServeWait, interrupt)
	w.T.Cleanup(func() {
		late.Stop()
		interrupt()
		in.end()
		running.Wait()
	})
	return p
}

// Start runs a command in a child process, which is killed when the test ends. The world must be on real time.
func (w *World) Start(args ...string) *Process {
	w.T.Helper()
	require.Nil(w.T, w.host, "a child process cannot reach a world on fake time: use Go")
	p := &Process{T: w.T, Cmd: exec.Command(os.Args[0], append(args, w.Flags...)...)}
	p.Cmd.Stderr = &p.stderr
	in, err := p.Cmd.StdinPipe()
	require.NoError(w.T, err)
	out, err := p.Cmd.StdoutPipe()
	require.NoError(w.T, err)
	p.In, p.out = in, bufio.NewReader(out)
	p.interrupt = func() { p.Signal(os.Interrupt) }
	p.wait = func() int {
		_ = p.Cmd.Wait() // the exit code says it
		return p.Cmd.ProcessState.ExitCode()
	}
	require.NoError(w.T, p.Cmd.Start())
	late := time.AfterFunc(ServeWait, func() { _ = p.Cmd.Process.Kill() })
	w.T.Cleanup(func() {
		late.Stop()
		_ = p.Cmd.Process.Kill() // it has ended, unless the test failed
		p.wait()
	})
	return p
}

func (p *Process) Send(text string) {
	p.T.Helper()
	_, err := io.WriteString(p.In, text)
	require.NoError(p.T, err)
}

// Line returns the next line that the command prints.
func (p *Process) Line() string {
	p.T.Helper()
	line, err := p.out.ReadString('\n')
	require.NoError(p.T, err, "after %q: %s", line, p.Said())
	return strings.TrimSuffix(line, "\n")
}

// Said is what it has said so far on stderr.
func (p *Process) Said() string { return p.stderr.String() }

// Interrupt does what Ctrl-C does.
func (p *Process) Interrupt() { p.interrupt() }

// Signal sends a signal to a command of [World.Start].
func (p *Process) Signal(s os.Signal) { require.NoError(p.T, p.Cmd.Process.Signal(s)) }

// End waits for the end of the command, and returns what it has printed since
// then and its exit code.
func (p *Process) End() (code int, rest string) {
	p.T.Helper()
	b, err := io.ReadAll(p.out)
	require.NoError(p.T, err)
	return p.wait(), string(b)
}

// safeBuffer may be looked at while a command writes to it.
type safeBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *safeBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *safeBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

// pipe is a stream in memory. Unlike with io.Pipe, a write does not wait for a reader.
type pipe struct {
	mu      sync.Mutex
	changed *sync.Cond
	unread  bytes.Buffer
	ended   bool
}

func newPipe() *pipe {
	p := &pipe{}
	p.changed = sync.NewCond(&p.mu)
	return p
}

func (p *pipe) Read(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.unread.Len() == 0 && !p.ended {
		p.changed.Wait()
	}
	return p.unread.Read(b)
}

func (p *pipe) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ended {
		return 0, io.ErrClosedPipe
	}
	p.changed.Broadcast()
	return p.unread.Write(b)
}

// Close is end as an io.Closer.
func (p *pipe) Close() error {
	p.end()
	return nil
}

// end makes reads return io.EOF after the rest.
func (p *pipe) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ended = true
	p.changed.Broadcast()
}
