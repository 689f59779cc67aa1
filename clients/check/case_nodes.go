//go:build unix

package main

import (
	"os"
	"syscall"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/dev/faults"
)

// pair is a writer and a follower of one log, with all that the writer was given and told.
type pair struct {
	t        *trial
	stored   *wpd.Log
	writer   object
	follower object
	data     []string
	results  []result
	followed int // how many entries the follower has returned
}

// beginPair returns once the writer and the follower have each passed entries.
func (t *trial) beginPair(clientOptions fields) *pair {
	p := &pair{t: t, stored: t.create("log")}
	log := t.openLog(t.connect(clientOptions), p.stored)
	p.writer = t.open(log, "writer", nil)
	p.follower = t.follow(log)
	p.startAppends()
	p.finishAppends()
	return p
}

func (p *pair) startAppends() {
	more := numbered(decimal(len(p.data))+"+", 1100, 0)
	p.data = append(p.data, more...)
	p.t.send(p.writer, "append", fields{"entries": entriesOf(more...)})
}

// finishAppends requires that each entry so far is stored once, at the LSN that the writer was told, and reaches the follower once.
func (p *pair) finishAppends() {
	t := p.t
	p.results = append(p.results, t.allStored(t.receive())...)
	t.wantRead(t.next(p.follower, len(p.data)-p.followed), p.data[p.followed:]...)
	p.followed = len(p.data)
	t.wantOutcomes(p.stored, p.data, p.results)
}

// killDuringAppends kills a node while entries are stored and unanswered, and starts it again once the library has gone on.
func (p *pair) killDuringAppends(node int) {
	t := p.t
	tail := t.tail(p.stored)
	t.proxy.Mute()
	p.startAppends()
	t.await("an entry without an answer", func() bool { return t.tail(p.stored) > tail })
	require.NoError(t, faults.EndNode(t.cluster.Nodes[node], syscall.SIGKILL))
	t.proxy.Block() // the connections to other nodes may have lost bytes too
	t.proxy.Unblock()
	p.finishAppends()
	p.startAppends()
	p.finishAppends()
	require.NotEqual(t, node, t.proxy.LastNode(), "the node that answers")

	require.NoError(t, t.cluster.Restart(t.ctx, node))
	_, err := t.cluster.Settled(t.ctx)
	require.NoError(t, err)
}

func killNodes(t *trial) {
	t.useOwnCluster(3)
	p := t.beginPair(nil)
	p.killDuringAppends(t.proxy.LastNode())

	writerNode, err := t.cluster.Index(t.info(p.stored).Writer)
	require.NoError(t, err)
	p.killDuringAppends(writerNode)
}

// freezeNode leaves the connections open, so only the library's pings can tell it that the node is gone.
func freezeNode(t *trial) {
	t.useOwnCluster(3)
	p := t.beginPair(nil)
	node := t.proxy.LastNode()
	process := t.cluster.Nodes[node].Cmd.Process
	require.NoError(t, process.Signal(syscall.SIGSTOP))
	var status syscall.WaitStatus
	_, err := syscall.Wait4(process.Pid, &status, syscall.WUNTRACED, nil)
	require.NoError(t, err)
	require.True(t, status.Stopped(), "the node has not stopped")

	// The Go client has its own connections, which need not wait for the frozen node.
	client, err := wpd.Dial(t.ctx, t.cluster.Nodes[(node+1)%len(t.cluster.Nodes)].GRPC)
	require.NoError(t, err)
	t.cleanup(func() { require.NoError(t, client.Close()) })
	p.stored, err = client.Log(t.ctx, p.stored.Name())
	require.NoError(t, err)

	p.startAppends()
	p.finishAppends()
	require.NotEqual(t, node, t.proxy.LastNode(), "the node that answers")
}

// stayIdle requires that neither the library's timeout nor its pings end an idle stream.
func stayIdle(t *trial) {
	const timeoutMs = 20_000
	idle := 25 * time.Second
	if os.Getenv("WPD_TEST_FULL") == "1" {
		idle = 4 * time.Minute
	}
	p := t.beginPair(fields{"timeoutMs": timeoutMs})
	connections := t.proxy.Accepted()
	t.send(p.follower, "next", fields{"count": 1})
	require.NoError(t, retry.Sleep(t.ctx, idle))
	t.store(p.stored, "awaited")
	t.wantRead(t.receive(), "awaited")

	p.startAppends()
	p.finishAppends()
	t.wantNoNewConnection(connections)
}

// outlastTimeout requires that a writer with waiting entries gives up after the client's timeout, and that a follower does not.
func outlastTimeout(t *trial) {
	const timeout = 8 * time.Second // the calls before the outage must succeed within it, also on a busy machine
	p := t.beginPair(fields{"timeoutMs": timeout.Milliseconds()})
	t.loseAnswer(p.stored, t.tail(p.stored)+1, p.writer, "append", fields{"entries": entriesOf("unanswered")})
	results := t.succeeded(t.receive()).Results
	require.Len(t, results, 1)
	t.wantError(results[0].Error, "UnknownOutcomeError")
	t.store(p.stored, "missed")

	t.send(p.follower, "next", fields{"count": 2})
	require.NoError(t, retry.Sleep(t.ctx, timeout+time.Second))
	t.proxy.Unblock()
	t.wantRead(t.receive(), "unanswered", "missed")
	t.abandon(p.writer)
}
