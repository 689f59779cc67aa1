package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// patience bounds every wait. It is long because the machine may be busy.
const patience = 2 * time.Minute

// world is a directory with a wpd cluster and PostgreSQL servers. Its processes end with the test.
type world struct {
	*testing.T
	dir, bin, program string
	bucket            string
	env               []string
	owner             *syscall.Credential // nil unless the test runs as root, which PostgreSQL refuses
	nodes             []*node
	paths             int
}

type node struct {
	*process
	name, addr string
	args       []string
}

// newWorld starts nothing yet.
func newWorld(t *testing.T) *world {
	bin, program := os.Getenv("WPD_TEST_POSTGRES"), os.Getenv("WPD_TEST_PROGRAM")
	if bin == "" {
		t.Skip("needs PostgreSQL: run .ci/postgres")
	}
	dir, err := os.MkdirTemp("", "pg") // short, because a socket's path has at most 107 bytes
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	w := &world{T: t, dir: dir, bin: bin, program: program, bucket: "file://" + dir + "/objects"}
	w.env = []string{"PATH=" + bin + ":/usr/bin:/bin", "HOME=" + dir, "LC_ALL=C", "PGUSER=postgres", "PGDATABASE=postgres"}
	if os.Getuid() == 0 {
		nobody, err := user.Lookup("nobody")
		require.NoError(t, err)
		uid, gid := number(t, nobody.Uid), number(t, nobody.Gid)
		w.owner = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
		require.NoError(t, os.Chown(dir, uid, gid))
	}
	return w
}

func number(t *testing.T, s string) int {
	t.Helper()
	n, err := strconv.Atoi(strings.TrimSpace(s))
	require.NoError(t, err)
	return n
}

// path returns a new name in the world's directory.
func (w *world) path(prefix string) string {
	w.paths++
	return filepath.Join(w.dir, fmt.Sprint(prefix, w.paths))
}

func (w *world) mkdir(prefix string) string {
	dir := w.path(prefix)
	w.run("/bin/mkdir", dir)
	return dir
}

// startNodes starts a cluster of one or three daemons.
func (w *world) startNodes(n int, flags ...string) *world {
	var addrs []string
	var listeners []net.Listener
	for range 3 * n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(w, err)
		addrs, listeners = append(addrs, l.Addr().String()), append(listeners, l)
	}
	for _, l := range listeners {
		require.NoError(w, l.Close())
	}
	w.env = append(w.env, "WPD_ADDR="+strings.Join(addrs[:n], ","))
	for i := range n {
		x := &node{name: fmt.Sprint("n", i+1), addr: addrs[i]}
		x.args = append([]string{"serve", "--node-id", x.name, "--data-dir", filepath.Join(w.dir, x.name), "--bucket", w.bucket,
			"--listen", x.addr, "--http-listen", "none", "--log-level", "warn"}, flags...)
		if n == 1 {
			x.args = append(x.args, "--journal-copies", "1")
		} else {
			x.args = append(x.args, "--raft-listen", addrs[n+i], "--gossip-listen", addrs[2*n+i], "--join", strings.Join(addrs[2*n:], ","), "--bootstrap-expect", fmt.Sprint(n))
		}
		x.process = w.start(w.program, x.args...)
		w.nodes = append(w.nodes, x)
	}
	for _, x := range w.nodes {
		w.wpd("health", "--addr", x.addr, "--wait", patience.String())
	}
	return w
}

func (w *world) restart(x *node) {
	x.process = w.start(w.program, x.args...)
	w.wpd("health", "--addr", x.addr, "--wait", patience.String())
}

type process struct {
	w              *world
	cmd            *exec.Cmd
	stdout, stderr lockedBuffer
	ended          chan struct{}
}

type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

// start runs a program in the background. A name without a slash is one of PostgreSQL's.
func (w *world) start(program string, args ...string) *process {
	if !strings.Contains(program, "/") {
		program = filepath.Join(w.bin, program)
	}
	p := &process{w: w, cmd: exec.Command(program, args...), ended: make(chan struct{})}
	p.cmd.Dir, p.cmd.Env, p.cmd.Stdout, p.cmd.Stderr, p.cmd.WaitDelay = w.dir, w.env, &p.stdout, &p.stderr, time.Second
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Credential: w.owner, Pdeathsig: syscall.SIGKILL}
	require.NoError(w, p.cmd.Start())
	go func() {
		_ = p.cmd.Wait() // ProcessState has the outcome
		close(p.ended)
	}()
	w.Cleanup(func() {
		running := p.running()
		if p.kill(); w.Failed() && running {
			said := p.stderr.String()
			w.Logf("%v:\n%s", p.cmd.Args, said[max(0, len(said)-2000):])
		}
	})
	return p
}

func (p *process) running() bool {
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}

// kill ends the process and its children at once, as the loss of their machine would.
func (p *process) kill() {
	if p.running() && p.cmd.Process.Signal(syscall.SIGSTOP) == nil {
		pid := p.cmd.Process.Pid
		children, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", pid, pid)) // it may just have ended
		for child := range strings.FieldsSeq(string(children)) {
			_ = syscall.Kill(number(p.w.T, child), syscall.SIGKILL) // likewise
		}
		_ = p.cmd.Process.Kill()
	}
	<-p.ended
}

// wait returns the exit code.
func (p *process) wait() int {
	p.w.Helper()
	select {
	case <-p.ended:
	case <-time.After(patience):
		p.w.Fatalf("%v has not ended:\n%s", p.cmd.Args, p.stderr.String())
	}
	return p.cmd.ProcessState.ExitCode()
}

// stop asks the process to end, and expects exit code 0.
func (p *process) stop() {
	p.w.Helper()
	require.NoError(p.w, p.cmd.Process.Signal(syscall.SIGINT))
	require.Zero(p.w, p.wait(), p.stderr.String())
}

// fails waits for an exit code and a message.
func (p *process) fails(code int, message string) {
	p.w.Helper()
	require.Equal(p.w, code, p.wait(), p.stderr.String())
	require.Contains(p.w, p.stderr.String(), message)
}

// says waits until the process has written a text to stderr.
func (p *process) says(text string) {
	p.w.Helper()
	p.w.until(fmt.Sprintf("%v says %q", p.cmd.Args, text), func() bool {
		running, said := p.running(), p.stderr.String()
		require.True(p.w, running || strings.Contains(said, text), "%v ended without %q:\n%s", p.cmd.Args, text, said)
		return strings.Contains(said, text)
	})
}

func (w *world) until(what string, done func() bool) {
	w.Helper()
	for deadline := time.Now().Add(patience); !done(); time.Sleep(20 * time.Millisecond) {
		require.False(w, time.Now().After(deadline), "waited in vain until "+what)
	}
}

// run runs a program that must succeed, and returns its output.
func (w *world) run(program string, args ...string) string {
	w.Helper()
	p := w.start(program, args...)
	require.Zero(w, p.wait(), "%v:\n%s%s", p.cmd.Args, p.stdout.String(), p.stderr.String())
	return p.stdout.String()
}

func (w *world) wpd(args ...string) string {
	w.Helper()
	return w.run(w.program, args...)
}

// pg starts a wpd pg command for the database "db".
func (w *world) pg(command string, args ...string) *process {
	return w.start(w.program, append([]string{"pg", command, "db"}, args...)...)
}

func (w *world) json(v any, args ...string) {
	w.Helper()
	require.NoError(w, json.Unmarshal([]byte(w.wpd(append(args, "-o", "json")...)), v))
}

func (w *world) context() context.Context {
	ctx, cancel := context.WithTimeout(w.Context(), patience)
	w.Cleanup(cancel)
	return ctx
}
