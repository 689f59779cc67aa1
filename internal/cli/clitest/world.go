package clitest

import (
	"bufio"
	"bytes"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/node"
)

// World is a service that commands are run against.
type World struct {
	T      *testing.T
	Flags  []string // that lead there
	Bucket string   // URL
}

// Run runs a command in this process.
func (w *World) Run(args ...string) (code int, stdout, stderr string) {
	return Run(append(args, w.Flags...)...)
}

// OK runs a command that must succeed, and returns what it prints.
func (w *World) OK(args ...string) string {
	w.T.Helper()
	code, stdout, stderr := w.Run(args...)
	require.Zero(w.T, code, "%v: %s", args, stderr)
	return stdout
}

// Fails runs a command that must end with an exit code, and returns what it
// says.
func (w *World) Fails(code int, args ...string) string {
	w.T.Helper()
	got, _, stderr := w.Run(args...)
	require.Equal(w.T, code, got, "%v: %s", args, stderr)
	require.Regexp(w.T, `(?m)^wpd.*: .*\n  why: .*\n(  try: .*\n)?\z`, stderr)
	return stderr
}

// Process is a command in a process of its own, fed by the test.
type Process struct {
	T      *testing.T
	Cmd    *exec.Cmd
	In     io.WriteCloser
	out    *bufio.Reader
	stderr safeBuffer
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

// Start runs a command in a child process, which is killed when the test ends.
func (w *World) Start(args ...string) *Process {
	p := &Process{T: w.T, Cmd: exec.Command(os.Args[0], append(args, w.Flags...)...)}
	p.Cmd.Stderr = &p.stderr
	in, err := p.Cmd.StdinPipe()
	require.NoError(w.T, err)
	out, err := p.Cmd.StdoutPipe()
	require.NoError(w.T, err)
	p.In, p.out = in, bufio.NewReader(out)
	require.NoError(w.T, p.Cmd.Start())
	late := time.AfterFunc(60*time.Second, func() { _ = p.Cmd.Process.Kill() })
	w.T.Cleanup(func() {
		late.Stop()
		_ = p.Cmd.Process.Kill() // it has ended, unless the test failed
		_ = p.Cmd.Wait()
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

func (p *Process) Signal(s os.Signal) { require.NoError(p.T, p.Cmd.Process.Signal(s)) }

// End waits for the end of the command, and returns what it has printed since
// then and its exit code.
func (p *Process) End() (code int, rest string) {
	p.T.Helper()
	b, err := io.ReadAll(p.out)
	require.NoError(p.T, err)
	_ = p.Cmd.Wait() // the exit code says it
	return p.Cmd.ProcessState.ExitCode(), string(b)
}

// InputFile makes a file and returns its path.
func InputFile(t *testing.T, data string) string {
	path := filepath.Join(t.TempDir(), "input")
	require.NoError(t, os.WriteFile(path, []byte(data), 0o600))
	return path
}

// BenchServer is a server in this process, with metrics; clients may measure
// its bucket if that is allowed.
func BenchServer(t *testing.T, allowed bool) *World {
	dir := t.TempDir()
	bucket := connect.FileURL(filepath.Join(dir, "objects"))
	n, err := node.Open(t.Context(), node.Config{
		Bucket: bucket, DataDir: filepath.Join(dir, "node"), Listen: "127.0.0.1:0", HTTPListen: "127.0.0.1:0", AllowBench: allowed,
		Version: "v1.2.3", Commit: "deadbeef",
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	return &World{t, []string{"--addr", n.Addr().String()}, bucket}
}

// Worlds runs a test against a node within each command's process, and against
// a server, beside other tests.
func Worlds(t *testing.T, test func(t *testing.T, w *World)) {
	t.Parallel()
	t.Run("embedded", func(t *testing.T) {
		t.Parallel()
		test(t, EmbeddedWorld(t, t.TempDir()))
	})
	t.Run("server", func(t *testing.T) {
		t.Parallel()
		test(t, ServerWorld(t))
	})
}

// EmbeddedWorld has its bucket and data directory in dir. Each command opens a node in its own process.
func EmbeddedWorld(t *testing.T, dir string) *World {
	bucket := connect.FileURL(filepath.Join(dir, "objects"))
	return &World{T: t, Flags: []string{"--bucket", bucket, "--data-dir", filepath.Join(dir, "node")}, Bucket: bucket}
}

// ServerWorld is a server in this process.
func ServerWorld(t *testing.T) *World {
	dir := t.TempDir()
	bucket := connect.FileURL(filepath.Join(dir, "objects"))
	n, err := node.Open(t.Context(), node.Config{Bucket: bucket, DataDir: filepath.Join(dir, "node"), Listen: "127.0.0.1:0"})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	return &World{T: t, Flags: []string{"--addr", n.Addr().String()}, Bucket: bucket}
}
