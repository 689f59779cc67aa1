package chaos

import (
	"io"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"
)

// process is one run of "wpd serve".
type process struct {
	cmd        *exec.Cmd
	secure     credentials
	grpc, http string        // addresses, set before ready is closed
	ready      chan struct{} // closed when the node prints its ready line
	ended      chan struct{} // closed when the process has ended

	mu     sync.Mutex
	stderr strings.Builder
}

// newProcess collects the stderr of cmd. The caller starts cmd, and then calls wait.
func newProcess(cmd *exec.Cmd, secure credentials) *process {
	p := &process{cmd: cmd, secure: secure, ready: make(chan struct{}), ended: make(chan struct{})}
	cmd.Stderr = p
	return p
}

// wait waits for the process to end, and closes p.ended.
func (p *process) wait() {
	_ = p.cmd.Wait() // cmd.ProcessState has the outcome
	close(p.ended)
}

// kill kills the process if it still runs, and waits for its end.
func (p *process) kill() {
	_ = p.cmd.Process.Kill() // it may be gone
	<-p.ended
}

var readyLine = regexp.MustCompile(`(?m)^ready grpc=(\S+) http=(\S+)\n`)

// Write implements io.Writer, for stderr.
func (p *process) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stderr.Write(b)
	if p.grpc != "" {
		return len(b), nil
	}
	if m := readyLine.FindStringSubmatch(p.stderr.String()); m != nil {
		p.grpc, p.http = m[1], m[2]
		close(p.ready)
	}
	return len(b), nil
}

// said returns what the process has written to stderr.
func (p *process) said() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stderr.String()
}

// waitReady waits until the node serves.
func (p *process) waitReady(t testing.TB) {
	t.Helper()
	select {
	case <-p.ready:
	case <-p.ended:
		t.Fatalf("it ended: %s", p.said())
	case <-time.After(waitMax):
		t.Fatalf("not ready: %s", p.said())
	}
}

// get requests a path from the node's HTTP port.
func (p *process) get(path string) (code int, text string, err error) {
	resp, err := p.secure.get(p.http + path)
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close() //nolint:errcheck // it is read to its end
	b, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(b), err
}
