package devcluster

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// flagOf returns the value that a node gets for a flag, or "" if it does not get the flag.
func flagOf(x *Node, name string) string {
	if i := slices.Index(x.Args, name); i >= 0 {
		return x.Args[i+1]
	}
	return ""
}

func TestNodesShareOnlyTheBucket(t *testing.T) {
	nodes, err := Plan{Listen: "127.0.0.1:7000", Dir: t.TempDir()}.Nodes(3)
	require.NoError(t, err)
	require.Equal(t, "127.0.0.1:7020", nodes[2].GRPC)
	seen := map[string]bool{}
	for _, x := range nodes {
		require.Equal(t, flagOf(nodes[0], "--bucket"), flagOf(x, "--bucket"))
		require.Contains(t, flagOf(nodes[0], "--join"), flagOf(x, "--gossip-listen"))
		for _, own := range []string{"--node-id", "--data-dir", "--listen", "--http-listen", "--raft-listen", "--gossip-listen"} {
			value := flagOf(x, own)
			require.NotEmpty(t, value, own)
			require.False(t, seen[value], "%s %s", own, value)
			seen[value] = true
		}
	}
}

func TestHowManyNodesFoundTheCluster(t *testing.T) {
	for n, want := range map[int]string{1: "1", 3: "3", 4: "3", 5: "5", 6: "5", NodesMax: "5"} {
		nodes, err := Plan{Listen: "127.0.0.1:7000", Dir: t.TempDir()}.Nodes(n)
		require.NoError(t, err)
		require.Equal(t, want, flagOf(nodes[n-1], "--bootstrap-expect"), "%d nodes", n)
	}
}

func TestAStatelessNodeGetsABucketAndNoDataDirectory(t *testing.T) {
	dir := t.TempDir()
	nodes, err := Plan{Listen: "127.0.0.1:7000", Dir: dir, Stateless: true}.Nodes(1)
	require.NoError(t, err)
	require.DirExists(t, filepath.Join(dir, "objects"))
	require.Contains(t, nodes[0].Args, "--stateless")
	require.NotContains(t, nodes[0].Args, "--data-dir")
}

func TestAllPortsMustFollowFromTheFirst(t *testing.T) {
	_, err := Plan{Listen: "127.0.0.1:65506", Dir: t.TempDir()}.Nodes(3)
	require.NoError(t, err)
	for _, listen := range []string{"127.0.0.1:65507", "127.0.0.1:0", "127.0.0.1:http"} {
		_, err := Plan{Listen: listen}.Nodes(3)
		require.ErrorContains(t, err, "several nodes need a port", listen)
	}
}

func TestAwaitReportsANodeThatHasEnded(t *testing.T) {
	x := (&Node{Name: "n1"}).Again()
	x.Err = errors.New("exit status 2")
	close(x.Ended)
	require.EqualError(t, x.await(t.Context(), time.Hour), "node n1 ended before it served: exit status 2")

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, x.Again().await(ctx, time.Hour), context.Canceled, "the next start has not ended")
}

func TestTailBufferKeepsTheEnd(t *testing.T) {
	b := &TailBuffer{Most: 8}
	for _, line := range []string{"first\n", "second\n", "end\n"} {
		n, err := io.WriteString(b, line)
		require.NoError(t, err)
		require.Equal(t, len(line), n)
	}
	require.Equal(t, "ond\nend", b.String())
}
