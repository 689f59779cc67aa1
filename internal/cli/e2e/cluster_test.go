package e2e

import (
	"encoding/json"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/release"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/node"
)

// clusterWorld is a cluster of three real processes, which may be changed before
// they are started.
func clusterWorld(t *testing.T, changes ...func(x *devcluster.Node)) (*devcluster.Cluster, *clitest.World) {
	c, err := devcluster.Start(t.Context(), t.TempDir(), 3, func(x *devcluster.Node) {
		for _, change := range changes {
			change(x)
		}
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	_, err = c.Settled(t.Context())
	require.NoError(t, err)
	return c, &clitest.World{T: t, Flags: []string{"--addr", c.Addrs()}, Bucket: ""}
}

// nodeJSON is a part of what wpd cluster nodes prints for programs.
type nodeJSON struct {
	Node, Identity, Role, Zone, Version string
	Trails, Boot, Logs                  uint64

	GRPC     string   `json:"grpc_addr"`
	HTTP     string   `json:"http_addr"`
	Raft     string   `json:"raft_addr"`
	Gossip   string   `json:"gossip_addr"`
	Index    uint64   `json:"raft_index"`
	Lease    bool     `json:"lease_held"`
	LeaseAge uint64   `json:"lease_age_us"`
	Chains   []uint64 `json:"chain_epochs"`
	Bytes    uint64   `json:"bytes_per_s"`
}

// nodesOf lists the nodes as wpd cluster nodes does.
func nodesOf(w *clitest.World) (nodes []nodeJSON) {
	for line := range strings.Lines(w.OK("cluster", "nodes", "-o", "json")) {
		var n nodeJSON
		require.NoError(w.T, json.Unmarshal([]byte(line), &n))
		nodes = append(nodes, n)
	}
	return nodes
}

// object is what a command prints for programs.
type object = map[string]any

// Every command of wpd cluster, on three real processes, with a load that never
// sees an error.
func TestClusterCommands(t *testing.T) {
	t.Parallel()
	c, w := clusterWorld(t, func(x *devcluster.Node) { x.Args = append(x.Args, "--zone", "room-"+x.Name) })
	log, err := c.Client.Create(t.Context(), "moving", wpd.LogConfig{})
	require.NoError(t, err)
	load, err := devcluster.StartSteady(t.Context(), log, 200)
	require.NoError(t, err)
	require.NoError(t, load.Flows(t.Context()))

	var nodes []nodeJSON
	require.Eventually(t, func() bool { // the leader may not have asked a node for its Raft index yet
		nodes = nodesOf(w)
		return !slices.ContainsFunc(nodes, func(n nodeJSON) bool { return n.Trails >= n.Index })
	}, devcluster.StartWait, 50*time.Millisecond)
	require.Len(t, nodes, 3)
	leaders := 0
	for i, n := range nodes {
		require.Equal(t, c.Nodes[i].Name, n.Node)
		require.Contains(t, n.Identity, n.Node+"-")
		require.Equal(t, "room-"+n.Node, n.Zone)
		require.Equal(t, c.Nodes[i].GRPC, n.GRPC)
		require.Equal(t, c.Nodes[i].HTTP, n.HTTP)
		require.NotEmpty(t, n.Raft)
		require.NotEmpty(t, n.Gossip)
		require.True(t, n.Lease)
		require.Less(t, time.Duration(n.LeaseAge)*time.Microsecond, node.LeaseTTLDefault)
		require.Len(t, n.Chains, 1)
		require.NotZero(t, n.Boot)
		require.Equal(t, release.ReadBuild().Version, n.Version)
		if n.Role == "leader" {
			leaders++
		} else {
			require.Equal(t, "voter", n.Role)
		}
	}
	require.Equal(t, 1, leaders)
	status := clitest.ObjectOf[object](w, "cluster", "status")
	require.Contains(t, []string{"n1", "n2", "n3"}, status["leader"])
	require.EqualValues(t, 1, status["logs"])
	require.Contains(t, w.OK("cluster", "status"), "3, 3 of them vote")

	writer := w.WriterOf("moving")
	require.Eventually(t, func() bool { // a node tells its load with its lease
		return slices.ContainsFunc(nodesOf(w), func(n nodeJSON) bool { return n.Node == writer && n.Logs == 1 && n.Bytes > 1000 })
	}, devcluster.StartWait, 50*time.Millisecond)
	for _, n := range nodes {
		moved := clitest.ObjectOf[object](w, "cluster", "move", "moving", n.Node)
		require.Equal(t, object{"log": "moving", "from": writer, "to": n.Node}, moved)
		l := clitest.ObjectOf[jsonlines.Log](w, "log", "show", "moving")
		require.Equal(t, n.Node, l.Writer)
		require.Contains(t, n.Chains, uint64(l.Epoch))
		require.NoError(t, load.Flows(t.Context()))
		writer = n.Node
	}
	require.Contains(t, w.Fails(exit.NotFound, "cluster", "move", "moving", "n9"), "there are n1, n2, n3")
	require.Contains(t, w.Fails(exit.NotFound, "cluster", "move", "nothing", writer), `log "nothing"`)

	require.Equal(t, object{"node": writer, "safe_to_stop": true}, clitest.ObjectOf[object](w, "cluster", "drain", writer))
	require.NoError(t, load.Flows(t.Context()))
	require.NotEqual(t, writer, w.WriterOf("moving"))
	require.Equal(t, object{"node": writer}, clitest.ObjectOf[object](w, "cluster", "fill", writer))

	require.NotEmpty(t, clitest.ObjectOf[object](w, "cluster", "transfer-leader")["leader"])
	require.EqualValues(t, fsm.FeatureLevel, clitest.ObjectOf[object](w, "cluster", "upgrade")["feature_level"])

	file := filepath.Join(t.TempDir(), "metadata")
	saved := clitest.ObjectOf[object](w, "cluster", "snapshot", "save", file)
	info, err := os.Stat(file)
	require.NoError(t, err)
	require.NotZero(t, info.Size())
	require.Equal(t, object{"file": file, "bytes": float64(info.Size())}, saved)
	w.OK("cluster", "snapshot", "save", file)

	require.Contains(t, w.Fails(exit.Usage, "cluster", "remove", "n3"), "--yes")
	for load.Count() <= 100 { // on a fast machine all of that is done in no time
		require.NoError(t, load.Flows(t.Context()))
	}
	require.NoError(t, load.Stop())
	require.NoError(t, load.Verify(t.Context(), log))

	code, stdout, stderr := w.Run(strings.Fields("bench append --entries 500 --rounds 1 --window 1 --warmup 10ms -o json")...)
	require.Zero(t, code, stderr)
	require.Empty(t, stderr)
	var r object
	require.NoError(t, json.Unmarshal([]byte(stdout), &r))
	require.Equal(t, true, r["verified"])
	require.Equal(t, c.Addrs(), r["addr"])
}

// TestClusterAdvertises: a node that listens on all its addresses is reached at those
// that it advertises.
func TestClusterAdvertises(t *testing.T) {
	t.Parallel()
	var told []string
	c, w := clusterWorld(t, func(x *devcluster.Node) {
		if x.Name != "n1" {
			return
		}
		for i, flag := range x.Args {
			if strings.HasPrefix(flag, "--") && strings.HasSuffix(flag, "listen") {
				addr := x.Args[i+1]
				_, port, err := net.SplitHostPort(addr)
				require.NoError(t, err)
				x.Args[i+1] = "0.0.0.0:" + port
				x.Args = append(x.Args, "--advertise-"+flag[2:], addr)
				told = append(told, addr)
			}
		}
		x.Args = append(x.Args, "--insecure")
	})
	n := nodesOf(w)[0]
	require.Equal(t, told, []string{n.GRPC, n.HTTP, n.Raft, n.Gossip})

	w.OK("log", "create", "a")
	w.OK("cluster", "move", "a", "n1")
	(&clitest.World{T: t, Flags: []string{"--addr", c.Nodes[1].GRPC}}).AppendNumbers("a", 1, 10)
	w.RequireNumbers("a", 10)
}

func TestDrainedOnlyNodeIsNotServing(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("log", "create", "a")
		w.AppendNumbers("a", 1, 1)
		name := nodesOf(w)[0].Node
		require.Contains(t, w.Said("cluster", "drain", name), "it is the only node")

		code, health, _ := w.Run("health")
		require.Equal(t, exit.Unavailable, code)
		require.Regexp(t, "^not serving .*wpd cluster fill "+name, health)
		_, status, _ := w.Run("status")
		require.Contains(t, status, "wpd cluster fill "+name)
		require.Contains(t, w.OK("cluster", "nodes"), "draining")
		require.Contains(t, w.Fails(exit.Unavailable, "append", "a", clitest.InputFile(t, "x\n")), "wpd cluster fill")

		w.OK("cluster", "fill", name)
		w.OK("health")
		w.AppendNumbers("a", 2, 1)
		w.RequireNumbers("a", 2)
	})
}

// A node that is drained, stopped and removed is out for good, and says so.
func TestClusterRemove(t *testing.T) {
	t.Parallel()
	c, w := clusterWorld(t)
	require.JSONEq(t, `{"voters":3,"healthy_voters":3,"can_lose":1}`, w.OK("cluster", "wait", "-o", "json"))
	w.OK("cluster", "drain", "n3")
	devcluster.StopNodes(c.Nodes[2:])
	require.Eventually(t, func() bool { return !nodesOf(w)[2].Lease }, devcluster.StartWait, 50*time.Millisecond)
	require.Contains(t, w.Fails(exit.Unknown, "cluster", "drain", "n2", "--timeout", "5s"), "no majority")
	w.OK("cluster", "fill", "n2")
	identity := nodesOf(w)[2].Identity
	require.Equal(t, object{"node": "n3", "identity": identity}, clitest.ObjectOf[object](w, "cluster", "remove", "n3", "--yes"))
	require.Len(t, nodesOf(w), 2)
	again := c.Nodes[2].Again()
	said := &devcluster.TailBuffer{Most: 64 << 10}
	require.NoError(t, again.Start(&devcluster.LineWriter{W: said}))
	select {
	case <-again.Ended:
	case <-again.Ready:
		t.Fatal("a removed node serves")
	case <-time.After(devcluster.StartWait):
		t.Fatal("a removed node waits for ever")
	}
	require.Contains(t, said.String(), "removed")
}
