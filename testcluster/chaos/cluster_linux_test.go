package chaos

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
)

var logLevelFlag = flag.String("node-log-level", "warn", "log level of the nodes; -artifacts keeps the output of those of TestChaos and the benchmarks")

const (
	// leaseTTL is that of the leases: shorter than the default, so that a test
	// that waits for many to lapse comes to an end.
	leaseTTL = 1500 * time.Millisecond
	// portsPerNode is how many ports a node listens at.
	portsPerNode = 5
	// waitMax is how long anything may take that must happen.
	waitMax = 60 * time.Second
)

// cluster is a cluster of real wpd processes. Its methods take nodes by their index.
type cluster struct {
	keyStore, masterKey string // URL and file; empty: the nodes have none

	t       testing.TB // of the present scenario
	dir     string
	bucket  string                           // URL, as the tests see it
	seen    func(i int) string               // URL, as a node sees it; nil: as the tests do
	env     func(name string) []string       // of a node; may be nil
	host    func(i int) string               // that a node listens at; nil: loopback
	begin   func(i int, cmd *exec.Cmd) error // starts a node's process; nil: as any
	disk    string                           // directory of the data directories; empty: dir
	binary  string                           // of the nodes that are started from now on
	more    []string                         // flags of every node
	secure  credentials                      // empty: no TLS and no tokens
	brokers bool                             // nodes serve Kafka clients
	enough  int                              // entries that a scenario has to see acknowledged
	nodes   []*clusterNode
	made    int // nodes, those that are gone included: names are not used twice
}

// clusterNode is a node across its restarts.
type clusterNode struct {
	name, dir          string
	grpc, http, gossip string
	kafka              string
	bucket             string // URL, as it sees it
	args               []string
	life               *process // nil: it does not run
	paused             bool
}

// newCluster starts n nodes. They end with the test.
func newCluster(t testing.TB, n int, change func(cl *cluster)) *cluster {
	cl := planCluster(t, n, change)
	for _, x := range cl.nodes {
		x.args = append(x.args, "--bootstrap-expect", strconv.Itoa(n))
	}
	cl.start(cl.all()...)
	cl.whole()
	return cl
}

// planCluster makes n nodes, and does not start them.
func planCluster(t testing.TB, n int, change func(cl *cluster)) *cluster {
	dir := t.TempDir()
	cl := &cluster{t: t, dir: dir, bucket: connect.FileURL(filepath.Join(dir, "objects")), enough: enoughEntries}
	if change != nil {
		change(cl)
	}
	if cl.binary == "" {
		cl.binary = clitest.Built(t)
	}
	t.Cleanup(cl.endAll)
	first, err := devcluster.FreePorts(portsPerNode * n) // of all at a time: of those drawn one by one, two could be the same
	require.NoError(t, err)
	for i := range n {
		cl.addAt(first + portsPerNode*i)
	}
	return cl
}

// endAll kills all nodes.
func (cl *cluster) endAll() {
	for _, x := range cl.nodes {
		x.end()
	}
}

// add makes a node that knows of the first three, and does not start it. All
// others run, or have gone for good.
func (cl *cluster) add() int {
	port, err := devcluster.FreePorts(portsPerNode)
	require.NoError(cl.t, err)
	return cl.addAt(port)
}

// addAt is add with the first port of the node.
func (cl *cluster) addAt(port int) (i int) {
	i = len(cl.nodes)
	host := "127.0.0.1"
	if cl.host != nil {
		host = cl.host(i)
	}
	at := func(k int) string { return net.JoinHostPort(host, strconv.Itoa(port+k)) }
	cl.made++
	x := &clusterNode{name: fmt.Sprintf("n%d", cl.made), grpc: at(0), gossip: at(2), http: at(3)}
	x.dir = filepath.Join(cmp.Or(cl.disk, cl.dir), x.name)
	cl.nodes = append(cl.nodes, x)
	x.bucket = cl.bucket
	if cl.seen != nil {
		x.bucket = cl.seen(i)
	}
	x.args = append([]string{
		"serve", "--node-id", x.name, "--data-dir", x.dir, "--bucket", x.bucket, "--log-level", *logLevelFlag,
		"--listen", x.grpc, "--raft-listen", at(1), "--gossip-listen", x.gossip, "--http-listen", x.http,
		"--lease-ttl", leaseTTL.String(),
	}, slices.Concat(cl.more, cl.secure.issue(cl.t, x.name, host))...)
	if cl.brokers {
		x.kafka = at(4)
		x.args = append(x.args, "--kafka-listen", x.kafka)
	}
	return i
}

// all are the numbers of all nodes, up those of the ones that run.
func (cl *cluster) all() (all []int) {
	for i := range cl.nodes {
		all = append(all, i)
	}
	return all
}

func (cl *cluster) up() (up []int) {
	for i, x := range cl.nodes {
		if x.life != nil && !x.paused {
			up = append(up, i)
		}
	}
	return up
}

// others are the nodes that run, but some.
func (cl *cluster) others(but ...int) []int {
	return slices.DeleteFunc(cl.up(), func(i int) bool { return slices.Contains(but, i) })
}

// launch starts nodes, which may wait for each other, or refuse to run.
func (cl *cluster) launch(which ...int) {
	var join []string
	for _, x := range cl.nodes[:min(3, len(cl.nodes))] {
		join = append(join, x.gossip)
	}
	for _, i := range which {
		cl.launchWith(i, append(slices.Clone(cl.nodes[i].args), "--join", strings.Join(join, ","))...)
	}
}

// launchWith starts a node's process with the given arguments.
func (cl *cluster) launchWith(i int, args ...string) {
	x := cl.nodes[i]
	require.Nil(cl.t, x.life, "%s runs", x.name)
	cmd := exec.Command(cl.binary, args...)
	life := newProcess(cmd, cl.secure)
	cmd.Env = environ()
	if cl.env != nil {
		cmd.Env = append(cmd.Env, cl.env(x.name)...)
	}
	file, err := os.OpenFile(filepath.Join(cl.dir, x.name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	require.NoError(cl.t, err)
	cmd.Stderr = io.MultiWriter(life, file) // the file has the output of all its runs
	// Whatever becomes of the test, none is left behind, not even one that is
	// stopped.
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.WaitDelay = leaseTTL // strace can stay behind, with the pipe, where its child is killed as it starts
	if cl.begin != nil {
		err = cl.begin(i, cmd)
	} else {
		err = cmd.Start()
	}
	require.NoError(cl.t, err)
	x.life = life
	go func() {
		life.wait()
		_ = file.Close() // only for people to read
	}()
}

// start starts nodes, and waits until they serve.
func (cl *cluster) start(which ...int) {
	cl.t.Helper()
	cl.launch(which...)
	for _, i := range which {
		cl.nodes[i].life.waitReady(cl.t)
	}
}

// supervise starts nodes again that have ended by themselves, as systemd does, and
// returns how many. They may do so only with certain exit codes.
func (cl *cluster) supervise(codes ...int) (again int) {
	cl.t.Helper()
	for i, x := range cl.nodes {
		if x.life == nil {
			continue
		}
		select {
		case <-x.life.ended:
			said := x.life.said()
			require.Contains(cl.t, codes, cl.ended(i).ExitCode(), "%s ended by itself: %s", x.name, said)
			cl.launch(i)
			again++
		default:
		}
	}
	return again
}

// serving are the nodes that run, and have got ready.
func (cl *cluster) serving() []int {
	return slices.DeleteFunc(cl.up(), func(i int) bool {
		select {
		case <-cl.nodes[i].life.ready:
			return false
		default:
			return true
		}
	})
}

// settle waits until all nodes serve, and supervises them until then. A node whose
// disk has failed it needs a moment to end: it is not ready any more by then.
func (cl *cluster) settle(codes ...int) {
	cl.t.Helper()
	cl.await("all nodes to be ready", func() bool {
		cl.supervise(codes...)
		return len(cl.serving()) == len(cl.nodes) && !slices.ContainsFunc(cl.nodes, func(x *clusterNode) bool {
			code, _, err := x.life.get("/readyz")
			return err != nil || code != http.StatusOK
		})
	})
	cl.whole()
}

// refuses starts a node that must not run, and returns what it says.
func (cl *cluster) refuses(i int) string {
	cl.t.Helper()
	cl.launch(i)
	life := cl.nodes[i].life
	cl.ended(i)
	require.Positive(cl.t, life.cmd.ProcessState.ExitCode(), "%s: %s", cl.nodes[i].name, life.said())
	return life.said()
}

// await waits until something is so.
func (cl *cluster) await(what string, so func() bool) {
	cl.t.Helper()
	late := time.NewTimer(waitMax)
	defer late.Stop()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for !so() {
		select {
		case <-tick.C:
		case <-late.C:
			cl.t.Fatalf("waited %v for %s; the nodes say:\n%s", waitMax, what, cl.said())
		}
	}
}

// said is what the nodes that run have said.
func (cl *cluster) said() string {
	var b strings.Builder
	for _, x := range cl.nodes {
		if x.life != nil {
			said := x.life.said()
			fmt.Fprintf(&b, "%s, pid %d:\n%s\n", x.name, x.life.cmd.Process.Pid, said[max(0, len(said)-4000):])
		}
	}
	return b.String()
}

// addrs are the gRPC addresses of nodes.
func (cl *cluster) addrs(which ...int) (all []string) {
	for _, i := range which {
		all = append(all, cl.nodes[i].grpc)
	}
	return all
}
