//go:build unix

package main

import (
	"bytes"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// asServer makes the test binary run main, which saves linking a second program.
const asServer = "PEBBLEKV_TEST_SERVER"

// patience bounds each wait for a condition. Only a failing test uses it up.
const patience = time.Minute

func TestMain(m *testing.M) {
	if os.Getenv(asServer) == "" {
		os.Exit(m.Run())
	}
	go func() {
		_, _ = os.Stdin.Read(make([]byte, 1)) // it returns when the test has died
		os.Exit(1)
	}()
	main()
}

// process is a server in a child process.
type process struct {
	t      *testing.T
	dir    string
	cmd    *exec.Cmd
	exited chan struct{}

	mu     sync.Mutex
	stderr bytes.Buffer
}

func startProcess(t *testing.T, bucket, dir string, flags ...string) *process {
	p := &process{t: t, dir: dir, exited: make(chan struct{})}
	args := []string{"-bucket", "file://" + bucket, "-dir", dir, "-listen", "127.0.0.1:0", "-snapshot-every", "20"}
	p.cmd = exec.Command(os.Args[0], append(args, flags...)...)
	p.cmd.Env = append(os.Environ(), asServer+"=1")
	p.cmd.Stderr = p
	_, err := p.cmd.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, p.cmd.Start())
	go func() {
		_ = p.cmd.Wait() // ProcessState has the outcome
		close(p.exited)
	}()
	t.Cleanup(func() {
		if t.Failed() && !p.hasExited() {
			_ = p.cmd.Process.Signal(syscall.SIGQUIT) // prints its goroutines; it may just have exited
			_ = p.cmd.Process.Signal(syscall.SIGCONT)
			<-p.exited
			t.Logf("a server that still ran:\n%s", p.log())
		}
		_ = p.cmd.Process.Kill() // it may have exited
		<-p.exited
	})
	return p
}

func (p *process) Write(data []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stderr.Write(data)
}

func (p *process) log() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stderr.String()
}

func (p *process) count(message string) int { return strings.Count(p.log(), message) }

func (p *process) hasExited() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

// await waits for a condition, which the process must not exit before.
func (p *process) await(what string, condition func() bool) {
	p.t.Helper()
	for began := time.Now(); ; time.Sleep(2 * time.Millisecond) {
		exited := p.hasExited()
		if condition() {
			return
		}
		if exited || time.Since(began) > patience {
			p.t.Fatalf("waited in vain for %s; exited: %v; the server's log:\n%s", what, exited, p.log())
		}
	}
}

func (p *process) awaitLog(message string) {
	p.t.Helper()
	p.await(message, func() bool { return p.count(message) > 0 })
}

var listening = regexp.MustCompile(`listening address=(\S+)`)

func (p *process) url() string {
	p.awaitLog("listening address=")
	return "http://" + listening.FindStringSubmatch(p.log())[1]
}

func (p *process) signal(s syscall.Signal) { require.NoError(p.t, p.cmd.Process.Signal(s), p.log()) }

func (p *process) kill() {
	p.signal(syscall.SIGKILL)
	<-p.exited
	require.Equal(p.t, "signal: killed", p.cmd.ProcessState.String(), p.log())
}

// pause returns once the process stands still.
func (p *process) pause() {
	p.signal(syscall.SIGSTOP)
	var status syscall.WaitStatus
	_, err := syscall.Wait4(p.cmd.Process.Pid, &status, syscall.WUNTRACED, nil)
	require.NoError(p.t, err)
	require.True(p.t, status.Stopped(), p.log())
}

func (p *process) awaitExit(code int) {
	p.t.Helper()
	p.await("its exit", p.hasExited)
	require.Equal(p.t, code, p.cmd.ProcessState.ExitCode(), p.log())
}

func (p *process) stop() {
	p.t.Helper()
	p.signal(syscall.SIGTERM)
	p.awaitExit(0)
}

// want makes a request, checks its status, and returns its answer.
func (p *process) want(status int, request, body string) string {
	p.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	got, answer, err := send(p.t.Context(), http.DefaultClient, method, p.url()+path, body)
	require.NoError(p.t, err, p.log())
	require.Equal(p.t, status, got, "%.80s: %s", request, answer)
	return answer
}
