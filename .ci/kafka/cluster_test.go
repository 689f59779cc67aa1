// Package kafka tests wpd with real Kafka clients. It is a separate module, so that wpd does not
// depend on them. Run it with .ci/kafka/run.
package kafka

import (
	"bufio"
	"bytes"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var wpdBinary = flag.String("wpd", "", "the binary to test")

const patience = 2 * time.Minute

// cluster is three processes on the loopback, with TLS and a root token.
type cluster struct {
	t          *testing.T
	dir, token string
	firstPort  int
	nodes      [3]*process
}

// The ports of a node, from its first.
const (
	portGRPC = iota
	portRaft
	portGossip
	portKafka
)

func (c *cluster) addr(node, port int) string {
	return fmt.Sprint("127.0.0.1:", c.firstPort+4*node+port)
}

func (c *cluster) addrs(port int) string {
	return c.addr(0, port) + "," + c.addr(1, port) + "," + c.addr(2, port)
}

func (c *cluster) file(name string) string { return filepath.Join(c.dir, name) }

func startCluster(t *testing.T) *cluster {
	require.NotEmpty(t, *wpdBinary, "run this test with .ci/kafka/run")
	c := &cluster{t: t, dir: t.TempDir(), firstPort: 20000 + 12*rand.IntN(1000), token: fmt.Sprintf("root-%020d%020d", rand.Uint64(), rand.Uint64())}
	require.NoError(t, os.WriteFile(c.file("root.token"), []byte(c.token), 0o600))
	for _, line := range []string{"ca", "gossip", "node node --host 127.0.0.1"} {
		c.output(append([]string{*wpdBinary, "cert", "--dir", c.dir}, strings.Fields(line)...)...)
	}
	c.start(0, 1, 2)
	return c
}

// start starts nodes, and waits until they serve.
func (c *cluster) start(nodes ...int) {
	for _, i := range nodes {
		name := fmt.Sprint("n", i+1)
		c.nodes[i] = c.run(*wpdBinary, "serve", "--node-id", name, "--data-dir", c.file(name), "--bucket", "file://"+c.file("objects"),
			"--listen", c.addr(i, portGRPC), "--raft-listen", c.addr(i, portRaft), "--gossip-listen", c.addr(i, portGossip), "--http-listen", "none",
			"--kafka-listen", c.addr(i, portKafka), "--join", c.addrs(portGossip), "--bootstrap-expect", "3", "--log-level", "warn", "--end-with-stdin",
			"--tls-cert", c.file("node.crt"), "--tls-key", c.file("node.key"), "--gossip-key-file", c.file("gossip.key"), "--root-token-file", c.file("root.token"))
	}
	for _, i := range nodes {
		c.await("a node serves", func() bool { return strings.Contains(c.nodes[i].stderr.String(), "ready grpc=") }, c.nodes[i])
	}
}

// kill sends SIGKILL to the node with a Kafka port, and returns its number.
func (c *cluster) kill(port string) int {
	for i, p := range c.nodes {
		if c.addr(i, portKafka) == "127.0.0.1:"+port {
			require.NoError(c.t, p.cmd.Process.Kill())
			<-p.ended
			return i
		}
	}
	c.t.Fatalf("no node has the port %q", port)
	return 0
}

// await waits for a condition, and fails at once if one of the processes has ended without it.
func (c *cluster) await(what string, done func() bool, needed ...*process) {
	c.t.Helper()
	for deadline := time.Now().Add(patience); !done(); time.Sleep(20 * time.Millisecond) {
		require.True(c.t, time.Now().Before(deadline), "waiting until %s", what)
		for _, p := range needed {
			if p.hasEnded() {
				require.True(c.t, done(), "waiting until %s: %s has ended: %v", what, p.cmd, p.err)
			}
		}
	}
}

// text collects the output of a process.
type text struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (x *text) Write(b []byte) (int, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.b.Write(b)
}

func (x *text) String() string {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.b.String()
}

type process struct {
	cmd            *exec.Cmd
	stdin          *bufio.Writer
	closeStdin     func() error
	stdout, stderr text
	ended          chan struct{}
	err            error
}

func (p *process) hasEnded() bool {
	select {
	case <-p.ended:
		return true
	default:
		return false
	}
}

// run starts a process that ends with the test. The environment has the cluster's credentials.
func (c *cluster) run(args ...string) *process {
	ctx, cancel := context.WithTimeout(context.Background(), 2*patience)
	p := &process{cmd: exec.CommandContext(ctx, args[0], args[1:]...), ended: make(chan struct{})}
	p.cmd.Env = append(os.Environ(), "WPD_TLS_CA="+c.file("ca.crt"), "WPD_TOKEN="+c.token)
	p.cmd.Stdout, p.cmd.Stderr = &p.stdout, &p.stderr
	stdin, err := p.cmd.StdinPipe()
	require.NoError(c.t, err)
	p.stdin, p.closeStdin = bufio.NewWriter(stdin), stdin.Close
	require.NoError(c.t, p.cmd.Start())
	go func() {
		defer close(p.ended)
		p.err = p.cmd.Wait()
	}()
	c.t.Cleanup(func() {
		cancel()
		if <-p.ended; c.t.Failed() {
			if said := p.stderr.String(); said != "" {
				c.t.Logf("%.120s:\n%s", p.cmd, said[max(len(said)-3000, 0):])
			}
		}
	})
	return p
}

// wait returns the output of a process that must succeed.
func (c *cluster) wait(p *process) string {
	c.t.Helper()
	<-p.ended
	require.NoError(c.t, p.err, "%s", p.cmd)
	return p.stdout.String()
}

func (c *cluster) output(args ...string) string { return c.wait(c.run(args...)) }
