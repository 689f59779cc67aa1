package chaos

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster"
)

// TestPartitions cuts nodes off from each other, each in a network namespace of its
// own. Clients and the bucket, which is a directory, are reached by all nodes.
func TestPartitions(t *testing.T) {
	if !isolated(t) {
		return
	}
	n := newBridge(t)
	cl := newCluster(t, 3, func(cl *cluster) {
		cl.host, cl.begin, cl.enough, cl.more = n.join, n.start, 3000, []string{"--insecure"} // they are on no loopback
	})
	cutOff := func(name, log string, deaf bool) {
		cl.runScenario(t, name, map[string]int{"cut": 1}, func(sc *scenario) {
			log := sc.log(log)
			writer := sc.writer(log)
			for _, i := range sc.others(writer) {
				n.cut(sc, writer, i)
				if deaf {
					n.cut(sc, i, writer)
				}
			}
			sc.awaitOther(log, writer)
			sc.goesOnAndHeals(n, log)
		})
	}
	cutOff("the writer is cut off from all others", "a", true)
	cutOff("the writer is not heard by others and hears them", "b", false)
	cl.runScenario(t, "writer and leader do not reach each other and the third reaches both", map[string]int{"cut": 1}, func(sc *scenario) {
		log := sc.log("c")
		writer := sc.writer(log)
		leader := sc.lead(sc.others(writer)[0])
		n.cut(sc, writer, leader)
		n.cut(sc, leader, writer)
		sc.goesOnAndHeals(n, log)
	})
	cl.runScenario(t, "the ports of a live writer refuse the others", map[string]int{"cut": 1}, func(sc *scenario) {
		log := sc.log("a")
		writer := sc.writer(log)
		leader := sc.lead(sc.others(writer)[0])
		old, err := sc.dial(writer).Log(sc.ctx, log)
		require.NoError(sc, err)
		before := sc.metric(leader, "wpd_cluster_lease_crash_takeovers_total")
		n.refuse(sc, sc.others(writer), writer)
		sc.await("a wrong verdict", func() bool { return sc.metric(leader, "wpd_cluster_lease_crash_takeovers_total") > before })
		// The writer still holds its lease. The audit holds its tails against the acknowledgements.
		const maxLag = 50 * time.Millisecond
		ledger := sc.ledgers[log]
		sc.load(log, testcluster.Load{Anonymous: 1}, sc.dial(leader))
		for range leaseTTL / maxLag {
			since := ledger.Now()
			time.Sleep(maxLag + time.Millisecond)
			sc.loads.Go(func() {
				ctx, cancel := context.WithTimeout(sc.ctx, leaseTTL)
				defer cancel()
				if tail, err := old.Tail(ctx, wpd.MaxLag(maxLag)); err == nil {
					ledger.Tail(log, since, tail)
				}
			})
		}
		sc.goesOnAndHeals(n, log)
	})
}

// goesOnAndHeals: a log goes on while nodes are cut off, and when they are not any
// more.
func (sc *scenario) goesOnAndHeals(n *bridge, log string) {
	sc.Helper()
	sc.ackedTo(log, someEntries)
	n.heal()
	sc.fault("cut", 1)
	sc.whole()
	sc.ackedTo(log, someEntries)
}

// bridge joins the network namespaces of nodes with that of the test.
type bridge struct {
	t      *testing.T
	spaces []*os.File // by node
	healed []func()   // end the cuts
}

// newBridge makes the test's end, in its present namespace.
func newBridge(t *testing.T) *bridge {
	if _, err := exec.LookPath("ip"); err != nil {
		t.Skipf("partitions need ip, of iproute2: %v", err)
	}
	b := &bridge{t: t}
	b.ip("link add nodes type bridge")
	b.ip("addr add 10.77.0.254/24 dev nodes")
	b.ip("link set nodes up")
	return b
}

func (b *bridge) ip(command string) {
	b.t.Helper()
	out, err := exec.Command("ip", strings.Fields(command)...).CombinedOutput()
	require.NoError(b.t, err, "ip %s: %s", command, out)
}

func hostOf(i int) string { return fmt.Sprintf("10.77.0.%d", i+1) }
func macOf(i int) string  { return fmt.Sprintf("02:00:00:00:00:%02x", i+1) }

// join makes the namespace of the next node, and returns its address.
func (b *bridge) join(i int) string {
	made := make(chan *os.File)
	go func() {
		runtime.LockOSThread() // for good: the thread ends with its goroutine
		require.NoError(b.t, unix.Unshare(unix.CLONE_NEWNET))
		space, err := os.Open("/proc/thread-self/ns/net")
		require.NoError(b.t, err)
		made <- space
	}()
	space := <-made
	b.spaces = append(b.spaces[:i], space)
	b.ip(fmt.Sprintf("link add n%d type veth peer name eth0 address %s netns /proc/%d/fd/%d", space.Fd(), macOf(i), os.Getpid(), space.Fd()))
	b.ip(fmt.Sprintf("link set n%d master nodes up", space.Fd()))
	b.within(i, func() {
		b.ip("link set lo up")
		b.ip("addr add " + hostOf(i) + "/24 dev eth0")
		b.ip("link set eth0 up")
	})
	return hostOf(i)
}

// within does something in the namespace of a node.
func (b *bridge) within(i int, do func()) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread() // it lives on: nodes die with the thread that started them
	here, err := os.Open("/proc/thread-self/ns/net")
	require.NoError(b.t, err)
	defer here.Close() //nolint:errcheck // a name
	require.NoError(b.t, unix.Setns(int(b.spaces[i].Fd()), unix.CLONE_NEWNET))
	defer func() { require.NoError(b.t, unix.Setns(int(here.Fd()), unix.CLONE_NEWNET)) }()
	do()
}

func (b *bridge) start(i int, cmd *exec.Cmd) (err error) {
	b.within(i, func() { err = cmd.Start() })
	return err
}

// cut silently drops all packets from one node to another, by sending them to an unused
// MAC address.
func (b *bridge) cut(sc *scenario, from, to int) {
	sc.Helper()
	route := func(mac string) {
		b.within(from, func() { b.ip("neigh replace " + hostOf(to) + " lladdr " + mac + " dev eth0 nud permanent") })
	}
	route("02:00:00:00:ff:ff")
	b.healed = append(b.healed, func() { route(macOf(to)) })
	b.within(from, func() {
		_, err := net.DialTimeout("tcp", sc.nodes[to].grpc, 100*time.Millisecond)
		timeout, ok := errors.AsType[net.Error](err)
		require.True(sc, ok && timeout.Timeout(), "it is not cut off: %v", err)
	})
}

// refuse has some nodes find all ports of another closed. Its address becomes one of their own,
// at which nothing listens.
func (b *bridge) refuse(sc *scenario, from []int, to int) {
	sc.Helper()
	for _, i := range from {
		b.within(i, func() {
			b.ip("addr add " + hostOf(to) + "/32 dev lo")
			_, err := net.DialTimeout("tcp", sc.nodes[to].grpc, time.Second)
			require.ErrorIs(sc, err, unix.ECONNREFUSED)
		})
		b.healed = append(b.healed, func() { b.within(i, func() { b.ip("addr del " + hostOf(to) + "/32 dev lo") }) })
	}
}

// heal ends all cuts.
func (b *bridge) heal() {
	for _, heal := range b.healed {
		heal()
	}
	b.healed = nil
}
