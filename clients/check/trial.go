//go:build unix

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
	"github.com/wpd-io/wpd/internal/dev/faults"
)

// trialTime bounds one case, and with it the calls of the Go client.
const trialTime = 10 * time.Minute

// trial is one case with one driver. It is a require.TestingT, so the first failure ends it.
type trial struct {
	ctx     context.Context
	suite   *suite
	driver  *driver
	cluster *devcluster.Cluster
	proxy   *faults.Proxy // between the library and the cluster. The Go client does not use it
	prefix  string        // of the names of its logs and objects

	objects  int
	clients  []object // still open
	cleanups []func()
	failure  error
}

func (s *suite) runTrial(d *driver, c testCase) error {
	ctx, cancel := context.WithTimeout(s.ctx, trialTime)
	defer cancel()
	t := &trial{ctx: ctx, suite: s, driver: d, prefix: fmt.Sprintf("case%d/", s.trials.Add(1))}
	t.step(func() {
		t.use(s.cluster)
		c.run(t)
		for _, client := range t.clients {
			t.call(client, "close", nil)
		}
	})
	for _, cleanup := range slices.Backward(t.cleanups) {
		t.step(cleanup)
	}
	return t.failure
}

// step calls f in a goroutine that FailNow can end.
func (t *trial) step(f func()) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		f()
	}()
	<-ended
}

func (t *trial) Errorf(format string, args ...any) {
	t.failure = errors.Join(t.failure, fmt.Errorf("%.3000s", fmt.Sprintf(format, args...)))
}

func (t *trial) FailNow() { runtime.Goexit() }

func (t *trial) cleanup(f func()) { t.cleanups = append(t.cleanups, f) }

// use makes later connections go to this cluster, through a new proxy.
func (t *trial) use(cluster *devcluster.Cluster) {
	t.cluster = cluster
	t.proxy = t.startProxy()
}

func (t *trial) startProxy() *faults.Proxy {
	proxy, err := faults.StartProxy(strings.Split(t.cluster.Addrs(), ","))
	require.NoError(t, err)
	t.cleanup(proxy.Close)
	return proxy
}

// useOwnCluster starts nodes that the case may harm.
func (t *trial) useOwnCluster(nodes int) {
	cluster, err := t.suite.startCluster(nodes)
	require.NoError(t, err)
	t.cleanup(func() {
		if t.failure != nil {
			t.failure = cluster.Blame(t.failure)
		}
		for _, node := range cluster.Nodes {
			_ = node.Cmd.Process.Kill() // an orderly stop only takes longer, and the node may have ended
		}
		require.NoError(t, cluster.Close())
	})
	t.use(cluster)
}

// crashAfter makes the calls of f in another process of the driver, and then kills that.
func (t *trial) crashAfter(f func()) {
	doomed, err := startDriver(t.driver.command)
	require.NoError(t, err)
	usual := t.driver
	clients := t.clients
	defer func() {
		doomed.kill()
		t.driver = usual
		t.clients = clients
	}()
	t.driver = doomed
	f()
}

// await waits until done returns true.
func (t *trial) await(what string, done func() bool) {
	ctx, cancel := context.WithTimeout(t.ctx, patience)
	defer cancel()
	for !done() {
		require.NoError(t, retry.Sleep(ctx, 20*time.Millisecond), "waited in vain for %s", what)
	}
}

// send starts a call. The case can inject faults before it calls receive.
func (t *trial) send(on object, op string, args fields) {
	request := fields{"op": op}
	if on != "" {
		request["on"] = on
	}
	maps.Copy(request, args)
	require.NoError(t, t.driver.send(request))
}

func (t *trial) receive() reply {
	r, err := t.driver.receive(t.ctx)
	require.NoError(t, err)
	return r
}

// try makes a call that may fail.
func (t *trial) try(on object, op string, args fields) reply {
	t.send(on, op, args)
	return t.receive()
}

// call makes a call that must succeed.
func (t *trial) call(on object, op string, args fields) reply {
	return t.succeeded(t.try(on, op, args))
}

func (t *trial) succeeded(r reply) reply {
	if r.Error != nil {
		require.FailNow(t, "the call failed with "+r.Error.String())
	}
	return r
}

// tryOpen makes a call that returns an object, and may fail.
func (t *trial) tryOpen(on object, op string, args fields) (object, reply) {
	t.objects++
	name := object(fmt.Sprint(t.prefix, op, t.objects))
	named := fields{"as": name}
	maps.Copy(named, args)
	r := t.try(on, op, named)
	if op == "connect" && r.Error == nil {
		t.clients = append(t.clients, name)
	}
	return name, r
}

// open makes a call that must return an object.
func (t *trial) open(on object, op string, args fields) object {
	name, r := t.tryOpen(on, op, args)
	t.succeeded(r)
	return name
}

// connect returns a client that reaches the nodes through the proxy.
func (t *trial) connect(options fields) object {
	args := fields{"addresses": t.proxy.Addresses()}
	t.addRoutesForGo(args)
	maps.Copy(args, options)
	return t.open("", "connect", args)
}

// wantError requires an error of this type, in its place in the hierarchy.
func (t *trial) wantError(e *callError, errorType string) *callError {
	require.NotNil(t, e, "want %s", errorType)
	require.Equal(t, errorType, e.Type, e.Message)
	require.NotEmpty(t, e.Message)
	require.Equal(t, isRefusal(errorType), e.Refused, "whether %s is a RefusedError", errorType)
	return e
}

// wantRefusal requires a RefusedError, or one of its subclasses, with this reason.
func (t *trial) wantRefusal(e *callError, reason string) {
	require.NotNil(t, e, "want a refusal with the reason %s", reason)
	require.True(t, e.Refused, "want a refusal; got %s", e)
	require.Equal(t, reason, e.Reason, e.Message)
}

// next requires so many entries from a reader.
func (t *trial) next(reader object, count int) reply {
	r := t.call(reader, "next", fields{"count": count})
	require.Equal(t, count, len(r.Entries), "the number of entries")
	return r
}

// readAll reads until the reader ends or fails.
func (t *trial) readAll(log object, options fields) reply {
	return t.drain(t.tryOpen(log, "read", options))
}

// drain takes the result of tryOpen, because a library may report a failure when the reader is opened, or at its first entry.
func (t *trial) drain(reader object, opened reply) reply {
	if opened.Error != nil {
		return opened
	}
	r := t.try(reader, "next", fields{"count": 1 << 30})
	require.True(t, r.Done || r.Error != nil, "the reader has neither ended nor failed")
	return r
}

func (t *trial) positionOf(r reply) position {
	var p position
	require.NoError(t, json.Unmarshal(r.Position, &p), "the position %s", r.Position)
	return p
}

// append requires that a writer stores the entries, and returns their results.
func (t *trial) append(writer object, data ...string) []result {
	return t.allStored(t.try(writer, "append", fields{"entries": entriesOf(data...)}))
}

func (t *trial) allStored(r reply) []result {
	for i, outcome := range t.succeeded(r).Results {
		require.Nil(t, outcome.Error, "entry %d: %s", i, outcome.Error)
	}
	return r.Results
}

// appendError returns the error of one append, or nil.
func (t *trial) appendError(writer object, data string) *callError {
	r := t.call(writer, "append", fields{"entries": entriesOf(data)})
	require.Len(t, r.Results, 1)
	return r.Results[0].Error
}

// writerError opens a writer and appends with it. It returns the first error, or nil.
func (t *trial) writerError(log object, options fields) *callError {
	writer, r := t.tryOpen(log, "writer", options)
	if r.Error != nil {
		return r.Error
	}
	defer t.abandon(writer)
	return t.appendError(writer, "from a new writer")
}

// abandon closes a writer that has failed. Its close may repeat the error.
func (t *trial) abandon(writer object) { t.try(writer, "close", nil) }

// loseAnswer makes a call whose answers never arrive. It returns once the log has reached the tail, with all connections blocked.
// A mute node grants no more credit for HTTP/2's flow control, so the call must send less than 32 KiB.
func (t *trial) loseAnswer(log *wpd.Log, tail wpd.LSN, on object, op string, args fields) {
	t.proxy.Mute()
	t.send(on, op, args)
	t.await("the call to take effect", func() bool {
		require.False(t, t.driver.hasReplied(), "the call has ended without an answer of a node")
		return t.tail(log) >= tail
	})
	t.block()
}

// block ends the library's connections, and refuses new ones.
func (t *trial) block() {
	require.Positive(t, t.proxy.Block(), "the library has no connection to the addresses that it was given")
}

// cutAfter requires that f is interrupted by the end of a connection, after so many bytes.
func (t *trial) cutAfter(bytes int64, f func()) {
	t.proxy.CutAfter(bytes)
	f()
	require.False(t, t.proxy.CutPending(), "fewer than %d bytes have passed, so no connection was cut", bytes)
}
