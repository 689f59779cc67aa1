package chaos

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/api"
)

// stopFor is how long a node's process is stopped.
const stopFor = 3 * leaseTTL

// TestWeatherStops stops the process of a writer for three leases (SIGSTOP), and
// lets it go on. Logs do not move by themselves: what is taken over stays there.
func TestWeatherStops(t *testing.T) {
	testenv.FullOnly(t, "faults on real processes, in real time")
	t.Parallel()
	cl := newCluster(t, 3, func(cl *cluster) { cl.more = []string{"--moves-per-second", "0"} })
	cl.runScenario(t, "stop the writer", map[string]int{"stop": 1}, func(sc *scenario) {
		log := sc.log("a")
		writer := sc.writer(log)
		sc.load(log, testcluster.Load{Anonymous: 2}, sc.dial(writer)) // they know that node only
		z := sc.zombie(log, writer)
		require.NoError(sc, z.send().err)
		sc.pause(writer)
		start := time.Now()
		var sent []<-chan answered
		for range 5 {
			sent = append(sent, z.begin()) // they wait in its sockets
		}
		sc.awaitOther(log, writer)
		sc.ackedTo(log, someEntries)
		sc.await("three leases to lapse", func() bool { return time.Since(start) >= stopFor })
		sc.resume(writer)
		sc.fault("stop", 1)
		for _, a := range sent {
			require.Error(sc, (<-a).err, "what was sent to the old writer")
		}
		z.isToldWhereToGo()
		sc.ackedTo(log, someEntries)
		sc.whole()
	})
	cl.runScenario(t, "a log is made again under a zombie", map[string]int{"stop": 1}, func(sc *scenario) { sc.remade() })
}

// zombie is a client of a node that will be one. It sends to that node only, and
// nothing that it sends is passed on.
type zombie struct {
	sc   *scenario
	c    *client.Service
	node int
	name string
	log  fragment.LogID
	o    api.Opened
	seq  uint64
}

// answered is what became of a batch.
type answered struct {
	ack api.Ack
	err error
}

func (sc *scenario) zombie(log string, node int) *zombie {
	sc.Helper()
	c, err := client.Dial(sc.Context(), client.Config{Addrs: sc.addrs(node), Forwarded: true})
	require.NoError(sc, err)
	sc.Cleanup(func() { _ = c.Close() }) // what it has sent is answered by then
	found, err := c.Lookup(sc.Context(), log)
	require.NoError(sc, err)
	o, err := c.OpenProducer(sc.Context(), api.OpenRequest{Log: found.ID})
	require.NoError(sc, err)
	return &zombie{sc: sc, c: c, node: node, name: log, log: found.ID, o: o}
}

// begin sends a batch of one entry. The ledger learns of it as of any other: one
// that is not acknowledged, and whose outcome is not called unknown, must never
// be there.
func (z *zombie) begin() <-chan answered {
	z.seq++
	l := z.sc.ledgers[z.name]
	a := l.Intend(testcluster.Append{Nonce: z.seq, Log: z.name, Producer: "zombie", Seq: z.seq, Count: 1})
	var b fragment.BatchBuilder
	require.NoError(z.sc, b.Add(nil, a.Entry(l.Run, 0).Data()))
	batch := b.Finish(fragment.BatchMeta{Producer: z.o.ID, ProducerEpoch: z.o.Epoch, FirstSeq: z.seq, LowestSeq: 1})
	ch := make(chan answered, 1)
	done := func(ack api.Ack, err error) {
		l.Settle(a.Nonce, wpd.LSN(ack.From), err)
		ch <- answered{ack, err}
	}
	if err := z.c.Append(z.sc.ctx, api.AppendRequest{Log: z.log, Batch: batch}, done); err != nil {
		done(api.Ack{}, err)
	}
	return ch
}

func (z *zombie) send() answered { return <-z.begin() }

// isToldWhereToGo sends until the answer is where the log is written now.
func (z *zombie) isToldWhereToGo() {
	z.sc.Helper()
	z.sc.await("the old writer to say who writes the log", func() bool {
		a := z.send()
		require.Error(z.sc, a.err, "the old writer acknowledges [%d, %d)", a.ack.From, a.ack.To)
		e, ok := errors.AsType[*api.ElsewhereError](a.err)
		return ok && e.Addr == z.sc.nodes[z.sc.writer(z.name)].grpc && e.Addr != z.sc.nodes[z.node].grpc
	})
}

// remade deletes a log whose writer is stopped, and makes one of that name. What
// clients of the old one still send to the old writer is never acknowledged.
func (sc *scenario) remade() {
	name := sc.log("remade")
	old := testcluster.NewLedger(*seedFlag+1, nil)
	ctx, ended := context.WithCancel(sc.ctx)
	defer ended()
	first := make(chan error, 1)
	go func() {
		first <- testcluster.Load{Ledger: old, Logs: []string{name}, Anonymous: 1, Named: 1, Seed: *seedFlag, Pause: loadPause}.Run(ctx, sc.client)
	}()
	sc.await("entries of the old log", func() bool { return old.Entries(testcluster.Acknowledged) >= someEntries })
	writer := sc.writer(name)
	sc.ledgers[name] = testcluster.NewLedger(*seedFlag, nil)
	z := sc.zombie(name, writer)
	handle, err := sc.client.Log(sc.ctx, name)
	require.NoError(sc, err)
	sc.pause(writer)
	start := time.Now()
	sent := z.begin()
	sc.await("the log to be deleted", func() bool {
		ctx, cancel := context.WithTimeout(ctx, leaseTTL)
		defer cancel()
		err := sc.client.Delete(ctx, name) // its outcome may be unknown
		return err == nil || errors.Is(err, wpd.ErrNotFound)
	})
	ended()
	<-first //nolint:errcheck // what it complains of is that the log is gone
	var next *wpd.Log
	sc.await("the next log of that name", func() bool {
		ctx, cancel := context.WithTimeout(sc.ctx, leaseTTL)
		defer cancel()
		log, err := sc.client.Create(ctx, name, wpd.LogConfig{})
		if err != nil { // its outcome may be unknown, or the node has not heard of the deletion
			log, err = sc.client.Log(ctx, name)
		}
		next = log
		return err == nil && log.ID() > handle.ID()
	})
	sc.await("the client's node to know it", func() bool {
		log, err := sc.client.Log(sc.ctx, name)
		return err == nil && log.ID() == next.ID()
	})
	sc.load(name, testcluster.Load{Anonymous: 1, Named: 1, Follow: true}, sc.client)
	sc.ackedTo(name, someEntries)
	sc.await("three leases to lapse", func() bool { return time.Since(start) >= stopFor })
	sc.resume(writer)
	sc.fault("stop", 1)
	require.Error(sc, (<-sent).err, "what was sent to the old log's writer")
	require.Error(sc, z.send().err, "what is sent to the old log")
	sc.await("the old log to be gone", func() bool { return errors.Is(z.send().err, api.ErrDeleted) })
	sc.ackedTo(name, someEntries)
	sc.whole()
}
