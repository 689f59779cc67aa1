package clitest

import (
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// ServeWait bounds each wait for a server.
const ServeWait = 60 * time.Second

// Server is a server in a process of its own.
type Server struct {
	t          *testing.T
	Cmd        *exec.Cmd
	GRPC, HTTP string // addresses, once it is ready

	mu     sync.Mutex
	stderr strings.Builder
	ready  chan struct{} // closed by its line
	Ended  chan struct{} // closed with the process
}

var readyLine = regexp.MustCompile(`(?m)^ready grpc=(\S+) http=(\S+)\n`)

// Serve is ServeBinary for the test binary.
func Serve(t *testing.T, args ...string) *Server {
	t.Helper()
	return ServeBinary(t, os.Args[0], nil, args...)
}

// ServeBinary starts a server from a binary, on free ports unless the arguments
// have others. It is killed at the test's end, if it still runs.
func ServeBinary(t *testing.T, binary string, env []string, args ...string) *Server {
	t.Helper()
	s := &Server{t: t, ready: make(chan struct{}), Ended: make(chan struct{})}
	for _, flag := range []string{"--listen", "--http-listen"} {
		if !strings.Contains(strings.Join(args, " ")+" ", flag+" ") {
			args = append(args, flag, "127.0.0.1:0")
		}
	}
	s.Cmd = exec.Command(binary, args...)
	s.Cmd.Env = append(os.Environ(), env...)
	s.Cmd.Stderr = s
	require.NoError(t, s.Cmd.Start())
	go func() {
		defer close(s.Ended)
		_ = s.Cmd.Wait() // the exit code says it
	}()
	t.Cleanup(func() {
		_ = s.Cmd.Process.Kill() // it may be gone
		<-s.Ended
	})
	return s
}

// Write implements io.Writer, for stderr.
func (s *Server) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stderr.Write(p)
	if m := readyLine.FindStringSubmatch(s.stderr.String()); m != nil && s.GRPC == "" {
		s.GRPC, s.HTTP = m[1], m[2]
		close(s.ready)
	}
	return len(p), nil
}

// Said is what it wrote to stderr so far.
func (s *Server) Said() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stderr.String()
}

// WaitReady waits until it serves.
func (s *Server) WaitReady() *Server {
	s.t.Helper()
	select {
	case <-s.ready:
	case <-s.Ended:
		s.t.Fatalf("it ended: %s", s.Said())
	case <-time.After(ServeWait):
		s.t.Fatalf("not ready: %s", s.Said())
	}
	return s
}

// WaitSaid waits until it has said something.
func (s *Server) WaitSaid(text string) {
	s.t.Helper()
	require.Eventually(s.t, func() bool { return strings.Contains(s.Said(), text) }, ServeWait, time.Millisecond, "never said %q", text)
}

// Signal sends the process a signal.
func (s *Server) Signal(sig os.Signal) {
	s.t.Helper()
	require.NoError(s.t, s.Cmd.Process.Signal(sig))
}

// End waits for its end and returns the exit code, -1 for a signal's.
func (s *Server) End() int {
	s.t.Helper()
	select {
	case <-s.Ended:
	case <-time.After(ServeWait):
		s.t.Fatalf("still there: %s", s.Said())
	}
	return s.Cmd.ProcessState.ExitCode()
}

// Fails demands that it ends by itself, and says what, why and what to try in a
// line each.
func (s *Server) Fails(code int, why, try string) {
	s.t.Helper()
	require.Equal(s.t, code, s.End(), s.Said())
	require.Regexp(s.t, `(?m)^wpd (serve|dev): .*\n  why: .*\n(  try: .*\n)?\z`, s.Said())
	require.Contains(s.t, s.Said(), why)
	require.Contains(s.t, s.Said(), try)
}

func (s *Server) Get(path string) string {
	s.t.Helper()
	resp, err := http.Get("http://" + s.HTTP + path)
	require.NoError(s.t, err)
	defer resp.Body.Close() //nolint:errcheck // it is read to its end
	b, err := io.ReadAll(resp.Body)
	require.NoError(s.t, err)
	return string(b)
}
