package main

import (
	"bufio"
	"encoding/json"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/node"
)

// pause stops the server; it says nothing until goOn.
func (d *devServer) pause() {
	d.T.Helper()
	require.NoError(d.T, d.cmd.Process.Signal(syscall.SIGSTOP))
	var status syscall.WaitStatus
	_, err := syscall.Wait4(d.cmd.Process.Pid, &status, syscall.WUNTRACED, nil)
	require.NoError(d.T, err)
	require.True(d.T, status.Stopped())
}

func (d *devServer) goOn() { require.NoError(d.T, d.cmd.Process.Signal(syscall.SIGCONT)) }

// worlds runs a test against a node within each command's process, and against
// a server, beside other tests.
func worlds(t *testing.T, test func(t *testing.T, w *clitest.World)) {
	t.Parallel()
	t.Run("embedded", func(t *testing.T) {
		t.Parallel()
		test(t, embeddedWorld(t, t.TempDir()))
	})
	t.Run("server", func(t *testing.T) {
		t.Parallel()
		test(t, serverWorld(t))
	})
}

func embeddedWorld(t *testing.T, dir string) *clitest.World {
	bucket := connect.FileURL(filepath.Join(dir, "objects"))
	return &clitest.World{T: t, Flags: []string{"--bucket", bucket, "--data-dir", filepath.Join(dir, "node")}, Bucket: bucket}
}

// serverWorld is a server in this process.
func serverWorld(t *testing.T) *clitest.World {
	dir := t.TempDir()
	bucket := connect.FileURL(filepath.Join(dir, "objects"))
	n, err := node.Open(t.Context(), node.Config{Bucket: bucket, DataDir: filepath.Join(dir, "node"), Listen: "127.0.0.1:0"})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	return &clitest.World{T: t, Flags: []string{"--addr", n.Addr().String()}, Bucket: bucket}
}

// devServer is wpd dev in a process of its own, and can be killed and started
// again.
type devServer struct {
	*clitest.World
	dir, addr string
	cmd       *exec.Cmd
	ended     chan struct{}
}

func newDevServer(t *testing.T) *devServer {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	addr := l.Addr().String()
	require.NoError(t, l.Close())
	dir := t.TempDir()
	d := &devServer{dir: dir, addr: addr, World: &clitest.World{T: t, Flags: []string{"--addr", addr}, Bucket: connect.FileURL(filepath.Join(dir, "objects"))}}
	t.Cleanup(d.kill)
	d.start()
	return d
}

// start starts the server, and waits until it says that it is ready.
func (d *devServer) start() {
	d.cmd = exec.Command(os.Args[0], "dev", "--dir", d.dir, "--listen", d.addr, "--http-listen", "none")
	stderr, err := d.cmd.StderrPipe()
	require.NoError(d.T, err)
	require.NoError(d.T, d.cmd.Start())
	late := time.AfterFunc(30*time.Second, func() { _ = d.cmd.Process.Kill() })
	defer late.Stop()
	lines := bufio.NewReader(stderr)
	var said strings.Builder
	for {
		line, err := lines.ReadString('\n')
		said.WriteString(line)
		require.NoError(d.T, err, "wpd dev ended before it was ready: %s", said.String())
		if strings.HasPrefix(line, "ready") {
			break
		}
	}
	ended := make(chan struct{})
	d.ended = ended
	go func() {
		defer close(ended)
		_, _ = io.Copy(io.Discard, lines)
	}()
}

// kill kills the server with SIGKILL, if it runs.
func (d *devServer) kill() {
	if d.cmd == nil {
		return
	}
	_ = d.cmd.Process.Kill() // it may be gone
	if d.ended != nil {      // nil: it never became ready
		<-d.ended
	}
	_ = d.cmd.Wait() // killed
	d.cmd = nil
}

// nextAck returns the next acknowledgement that an append prints.
func nextAck(p *clitest.Process) ackJSON {
	p.T.Helper()
	var a ackJSON
	require.NoError(p.T, json.Unmarshal([]byte(p.Line()), &a))
	return a
}
