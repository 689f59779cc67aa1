package main

import (
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/config"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

// devNodeLine is what wpd dev --nodes says of a node.
var devNodeLine = regexp.MustCompile(`(?m)^  (n\d)  pid (\d+)  gRPC (\S+)  HTTP http://\S+/$`)

// TestDevNodes: one of three nodes is killed by the pid that was printed, and the others
// go on with its log. An interrupt ends them, and leaves nothing.
func TestDevNodes(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	port, err := devcluster.FreePorts(3 * devcluster.PortSpacing)
	require.NoError(t, err)
	p := (&clitest.World{T: t}).Start("dev", "--nodes", "3", "--listen", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
	says := func(text string) {
		t.Helper()
		require.Eventually(t, func() bool { return strings.Contains(p.Said(), text) }, devcluster.StartWait, 10*time.Millisecond, "%q", text)
	}
	says("ready grpc=")
	nodes := devNodeLine.FindAllStringSubmatch(p.Said(), -1)
	require.Len(t, nodes, 3, p.Said())
	require.Regexp(t, `UI +http://\S+/ui/\n`, p.Said())
	w := &clitest.World{T: t, Flags: []string{"--addr", nodes[0][3] + "," + nodes[1][3] + "," + nodes[2][3]}}
	w.AppendNumbers("a", 1, 100)
	writer := w.WriterOf("a")
	i := slices.IndexFunc(nodes, func(n []string) bool { return n[1] == writer })
	pid, err := strconv.Atoi(nodes[i][2])
	require.NoError(t, err)
	killed, err := os.FindProcess(pid)
	require.NoError(t, err)
	require.NoError(t, killed.Kill())
	says(writer + " (pid " + nodes[i][2] + ") has ended: signal: killed; to start it again: wpd serve ")
	w.AppendNumbers("a", 101, 100)
	w.RequireNumbers("a", 200)
	require.NotEqual(t, writer, w.WriterOf("a"))

	p.Signal(os.Interrupt)
	code, _ := p.End()
	require.Equal(t, exit.Done, code, p.Said())
	for _, n := range nodes {
		_, err := net.Dial("tcp", n[3])
		require.Error(t, err, "%s still listens", n[1])
	}
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left)
}

func TestNodeEnviron(t *testing.T) {
	stays := []string{"PATH=/bin", "WPD_ADDR=x", "WPD_TEST_BUCKET=mem://", "WPD_SERVICE_HOST=10.0.0.1", "WPDX=1", "A=WPD_BUCKET=2"}
	goes := []string{"WPD_CONFIG=/etc/wpd.yaml", "WPD_BUCKET=mem://", "WPD_LEASE_TTL=1s", "WPD_NO_SETTING="}
	require.Equal(t, stays, config.WithoutSettings(append(append([]string(nil), stays...), goes...)))
}

// TestNodesIgnoreSettings: what a user has set for a server of theirs is not for
// the nodes that wpd dev and the benchmarks start.
func TestNodesIgnoreSettings(t *testing.T) {
	t.Setenv("WPD_CONFIG", "/does/not/exist")
	t.Setenv("WPD_NO_SETTING", "1")
	said := &devcluster.TailBuffer{Most: 64 << 10}
	x := (&devcluster.Node{Name: "n1", Args: []string{"serve"}}).Again()
	require.NoError(t, x.Start(&devcluster.LineWriter{W: said}))
	<-x.Ended
	require.Contains(t, said.String(), "no bucket")
}

// TestDevNodesRefuses: what several nodes have no use for is refused, and nothing
// is begun.
func TestDevNodesRefuses(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	for _, flag := range []string{"--http-listen=none", "--insecure", "--log-format=json"} {
		code, _, stderr := clitest.Run("dev", "--nodes", "3", flag)
		require.Equal(t, exit.Usage, code, stderr)
		require.Regexp(t, "--(http-listen|insecure|log-format) is for one node, not for --nodes 3", stderr)
	}
}
