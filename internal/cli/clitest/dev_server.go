package clitest

import (
	"bufio"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/connect"
)

// DevServer is wpd dev in a process of its own, and can be killed and started
// again.
type DevServer struct {
	*World
	Dir, Addr string
	cmd       *exec.Cmd
	ended     chan struct{}
}

// NewDevServer starts the server. It is killed when the test ends.
func NewDevServer(t *testing.T) *DevServer {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	addr := l.Addr().String()
	require.NoError(t, l.Close())
	dir := t.TempDir()
	d := &DevServer{Dir: dir, Addr: addr, World: &World{T: t, Flags: []string{"--addr", addr}, Bucket: connect.FileURL(filepath.Join(dir, "objects"))}}
	t.Cleanup(d.Kill)
	d.Launch()
	return d
}

// Launch starts the server, and waits until it says that it is ready.
func (d *DevServer) Launch() {
	d.cmd = exec.Command(os.Args[0], "dev", "--dir", d.Dir, "--listen", d.Addr, "--http-listen", "none")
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

// Kill kills the server with SIGKILL, if it runs.
func (d *DevServer) Kill() {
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
