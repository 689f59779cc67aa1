package wal_test

import (
	"fmt"
	"math"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/limits/logbudget"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/streams"
)

// untilEvicted is more than the two sweeps after which an unused log is evicted.
const untilEvicted = 3 * time.Second

// evicting is inGroup with nodes that keep no unused log, and replace a chain for perChain idle ones.
func evicting(t *testing.T, perChain int, f func(g *group), names ...string) {
	old := logbudget.IdleLimits
	logbudget.IdleLimits = logbudget.IdlePolicy{Sweep: time.Second, Idle: time.Hour, PerChain: perChain}
	t.Cleanup(func() { logbudget.IdleLimits = old })
	inGroup(t, f, names...)
}

func (m *member) awaitEviction(id fragment.LogID) {
	m.g.Helper()
	time.Sleep(untilEvicted)
	require.False(m.g, m.Resident(id))
}

func (g *group) attachments() fragment.Attachment { return g.meta.now().state.HighestAttachment() }

func TestEvictedLogContinuesItsAttachment(t *testing.T) {
	evicting(t, math.MaxInt, func(g *group) {
		a := g.node("a")
		id := g.create("log", api.LogConfig{})
		named, unused := a.producer(id, "named"), a.producer(id, "")
		a.send(id, batch(named, 1, "one")).at(1)
		retained := a.Retains(g, id)
		a.awaitEviction(id)
		require.False(g, retained())
		require.Equal(g, "a", g.owner(id))

		a.send(id, batch(named, 1, "one")).at(1) // a retry
		a.awaitEviction(id)
		require.Greater(g, a.producer(id, "").ID, unused.ID, "no id is given out twice")
		a.awaitEviction(id)
		a.send(id, batch(unused, 1, "two")).at(2)
		a.awaitEviction(id)
		require.Equal(g, []string{"one", "two"}, g.node("b").all(id, api.Level{Linearizable: true}))
		g.node("b").awaitEviction(id)
		a.send(id, batch(named, 2, "three")).at(3)
		require.Equal(g, []string{"one", "two", "three"}, g.node("b").all(id, api.Level{Linearizable: true}))
		require.EqualValues(g, 1, g.attachments())

		a.awaitEviction(id)
		a.crash()
		g.takeOver("a", g.node("b"))
		g.node("b").send(id, batch(named, 2, "three")).at(3)
	}, "a", "b")
}

func TestEvictionKeepsWhoHasAProducer(t *testing.T) {
	evicting(t, math.MaxInt, func(g *group) {
		a := g.node("a")
		id := g.create("log", api.LogConfig{})
		borrow := func() api.Opened {
			o, err := a.OpenProducer(g.Context(), api.OpenRequest{Log: id, Reuse: true})
			require.NoError(g, err)
			return o
		}
		first := borrow()
		a.send(id, batch(first, 1, "one")).at(1)
		require.NoError(g, a.CloseProducer(g.Context(), id, first.ID, first.Epoch))
		a.awaitEviction(id)
		second := borrow()
		require.Equal(g, first.ID, second.ID)
		require.Greater(g, second.Epoch, first.Epoch)

		a.awaitEviction(id)
		require.NoError(g, a.CloseProducer(g.Context(), id, first.ID, first.Epoch)) // a late repeat
		require.NotEqual(g, second.ID, borrow().ID)
		a.send(id, batch(second, 2, "two")).at(2)
	}, "a")
}

func TestLogInUseIsNotEvicted(t *testing.T) {
	evicting(t, math.MaxInt, func(g *group) {
		a, b := g.node("a"), g.node("b")
		id := g.create("log", api.LogConfig{})
		o := a.producer(id, "named")
		stream, err := b.Read(g.Context(), api.ReadRequest{Log: id, Follow: true})
		require.NoError(g, err)

		a.faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: "chains/", Hang: true})
		pending := a.send(id, batch(o, 1, "one"))
		time.Sleep(untilEvicted)
		pending.waits()
		require.True(g, a.Resident(id), "its batch is not durable")
		require.True(g, b.Resident(id), "a stream follows it")
		a.faults.Clear()
		pending.at(1)
		require.Equal(g, []string{"one"}, words(g, stream, 1, time.Minute))
		require.NoError(g, stream.Close())
		a.awaitEviction(id)
		b.awaitEviction(id)
	}, "a", "b")
}

func TestChainLeavesIdleLogsBehind(t *testing.T) {
	const logs = 10
	evicting(t, logs, func(g *group) {
		a := g.node("a")
		var writers []*writer
		for i := range logs {
			w := a.writer(g.create(fmt.Sprint("log-", i), api.LogConfig{}))
			w.puts(1)
			writers = append(writers, w)
		}
		time.Sleep(untilEvicted)
		require.Equal(g, fsm.ChainSealed, g.chain(1).State, "new logs are idle at once")

		for range 5 {
			for _, w := range writers {
				w.puts(1)
			}
			time.Sleep(logbudget.IdleLimits.Idle / 2)
		}
		require.EqualValues(g, 2*logs, g.attachments(), "logs that keep returning stay attached")
		require.Equal(g, fsm.ChainOpen, g.chain(2).State)

		time.Sleep(logbudget.IdleLimits.Idle)
		require.Equal(g, fsm.ChainSealed, g.chain(2).State)
		for _, w := range writers {
			require.Equal(g, w.all, a.all(w.id, api.Level{Linearizable: true}))
		}
	}, "a")
}

func TestDrainReleasesEvictedLogs(t *testing.T) {
	evicting(t, math.MaxInt, func(g *group) {
		a := g.node("a")
		w := a.writer(g.create("log", api.LogConfig{}))
		w.puts(1)
		a.awaitEviction(w.id)
		require.NoError(g, a.ReleaseAll(g.Context(), 1))
		require.Empty(g, g.owner(w.id))
		w.at(g.node("b"))
		w.puts(1)
		require.Equal(g, w.all, g.contents(w.id))
	}, "a", "b")
}

func TestEvictionDoesNotRenewATimeToLive(t *testing.T) {
	evicting(t, math.MaxInt, func(g *group) {
		a := g.node("a")
		calls := a.Service.Streams()
		id, err := calls.Create(g.Context(), streams.Creation{Name: "log", EntryBytesMax: 1 << 20, Attributes: streams.Attributes{TTL: new(int64(20))}})
		require.NoError(g, err)
		_, err = calls.Do(g.Context(), streams.Request{Log: id, Renew: true})
		require.NoError(g, err)
		a.awaitEviction(id)
		_, err = calls.Do(g.Context(), streams.Request{Log: id})
		require.NoError(g, err)
		time.Sleep(21*time.Second - untilEvicted)
		_, err = calls.Do(g.Context(), streams.Request{Log: id})
		require.ErrorIs(g, err, api.ErrDeleted)
	}, "a")
}

func TestDeletedLogLeavesTheEvicted(t *testing.T) {
	evicting(t, math.MaxInt, func(g *group) {
		a := g.node("a")
		w := a.writer(g.create("log", api.LogConfig{}))
		w.puts(1)
		a.awaitEviction(w.id)
		require.Equal(g, 1, a.Attached())
		g.meta.must(g, fsm.NewDeleteLog(w.id))
		a.send(w.id, batch(w.o, 2, "late")).is(api.ErrDeleted)
		time.Sleep(10 * time.Minute)
		require.Zero(g, a.Attached())
	}, "a")
}

// A drain must not depend on a moment in which no call has resumed a log.
func TestDrainEndsWhileLogsAreResumed(t *testing.T) {
	evicting(t, math.MaxInt, func(g *group) {
		a := g.node("a")
		var ids []fragment.LogID
		for i := range 200 {
			w := a.writer(g.create(fmt.Sprint("log-", i), api.LogConfig{}))
			ids = append(ids, w.id)
		}
		a.awaitEviction(ids[len(ids)-1])
		var reading sync.WaitGroup
		reading.Go(func() {
			for _, id := range ids {
				_, _, err := a.Tail(g.Context(), id, api.Level{})
				assert.NoError(g, err)
				time.Sleep(10 * time.Millisecond)
			}
		})
		time.Sleep(15 * time.Millisecond)
		require.NoError(g, a.ReleaseAll(g.Context(), 1))
		require.Equal(g, fsm.ChainSealed, g.chain(1).State)
		require.Greater(g, fsm.UserLogCountOn(g.meta.now().state, 1), len(ids)/2, "the seal has released most")
		reading.Wait()
	}, "a", "b")
}
