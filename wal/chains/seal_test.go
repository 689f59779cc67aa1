package chains_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/metadata"
)

// flushed is how package node recognizes a shutdown after which all entries are in the bucket.
type flushed interface {
	error
	Flushed() bool
	SealInBucket(context.Context) error
}

// requireSealAt checks that a chain's seal is committed, and that the bucket has it, which stops an old writer.
func (w *world) requireSealAt(e fragment.Epoch, at uint64) {
	w.t.Helper()
	require.Equal(w.t, fsm.ChainSealed, w.chain(e).State)
	require.Equal(w.t, at, w.chain(e).Seal.At)
	require.Equal(w.t, fragment.KindSeal, w.kindOf(e, at))
}

func (w *world) kindOf(e fragment.Epoch, n uint64) fragment.Kind {
	w.t.Helper()
	b, ok := w.mem.Object(fragment.ChainKey(e, n))
	require.True(w.t, ok, "object %d is missing", n)
	head, err := fragment.DecodeHead(b)
	require.NoError(w.t, err)
	return head.Kind
}

func TestStopFlushesCutsAndSeals(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.start("n1")
		shared, own := n.newLog("shared", fsm.LogConfig{}), n.newLog("own", dedicated)
		n.faults.Add(blobtest.Fault{Kind: blobtest.Create, Delay: time.Second})
		answers := map[*writer]outcome{shared: shared.send(), own: own.send()}
		require.NoError(t, n.close())

		for x, answer := range answers {
			require.NoError(t, answer.await())
			w.requireSealAt(x.Epoch, 3)
			require.EqualValues(t, 3, w.chain(x.Epoch).Cuts[0].To)
			require.Equal(t, 1, n.entries(x))
		}
		require.Nil(t, n.Stop())
		_, err := n.For(t.Context(), chains.Slot{})
		require.ErrorIs(t, err, api.ErrClosed)
	})
}

func TestStopSaysWhetherAllEntriesAreInTheBucket(t *testing.T) {
	t.Run("without a leader", func(t *testing.T) {
		inWorld(t, func(t *testing.T, w *world) {
			n := w.start("n1")
			answer := n.newLog("a", fsm.LogConfig{}).send()
			n.meta.cutOff.Store(true)
			require.ErrorAs(t, n.close(), new(flushed))
			require.NoError(t, answer.await())
		})
	})
	t.Run("without the bucket", func(t *testing.T) {
		inWorld(t, func(t *testing.T, w *world) {
			n := w.start("n1")
			x := n.newLog("a", fsm.LogConfig{})
			n.faults.Add(blobtest.Fault{Before: blobtest.ErrFault})
			answer := x.send()
			err := n.close()
			require.Error(t, err)
			require.NotErrorAs(t, err, new(flushed))
			require.ErrorIs(t, answer.await(), segment.ErrClosed)
		})
	})
}

func TestNextBootSealsTheChainsOfACrashedOne(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		old, other := w.start("n1"), w.start("n2")
		shared, own := old.newLog("shared", fsm.LogConfig{}), old.newLog("own", dedicated)
		shared.append(2)
		require.NoError(t, shared.Writer.CutNow(t.Context()))
		shared.append(1)
		own.append(1)
		old.crash()

		n := w.boot("n1")
		require.NoError(t, n.Open(t.Context()))
		w.requireSealAt(shared.Epoch, 5)
		w.requireSealAt(own.Epoch, 3)
		require.Equal(t, 3, n.entries(shared))
		require.Equal(t, 1, n.entries(own))
		require.Equal(t, fsm.ChainOpen, w.chain(other.Shared().Epoch).State)
	})
}

func TestAssignedNodeSealsTheChainOfADeadOne(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		dead, sealer, bystander := w.start("n1"), w.start("n2"), w.start("n3")
		x := dead.newLog("a", fsm.LogConfig{})
		x.append(2)
		dead.crash()

		outage := sealer.faults.Add(blobtest.Fault{Before: blobtest.ErrFault})
		w.must(fsm.NewBeginSeal(x.Epoch, 0, "n2"))
		awaitSeal := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			return bystander.AwaitSeal(ctx, x.Epoch)
		}
		require.ErrorIs(t, awaitSeal(), api.ErrUnavailable)
		outage.Remove()
		require.NoError(t, awaitSeal())
		w.requireSealAt(x.Epoch, 4)
		require.Equal(t, 2, bystander.entries(x))
	})
}

// The writer knows the last fragment as durable, so the seal must not take its place.
func TestLostFragmentBecomesAGap(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.start("n1")
		x := n.newLog("a", fsm.LogConfig{})
		x.append(2)
		w.mem.Lose(fragment.ChainKey(x.Epoch, 3))
		n.Over(x.Chain, segment.ErrSealed)
		w.awaitSealed(x.Epoch)
		require.Equal(t, fragment.KindGap, w.kindOf(x.Epoch, 3))
		w.requireSealAt(x.Epoch, 4)
	})
}

// The store does not answer the writer, so the committed seal decides about the append in flight.
func TestSealOfAnotherNodeAnswersWaitingAppends(t *testing.T) {
	for name, c := range map[string]struct {
		fault   blobtest.Fault
		answer  error
		entries int
	}{
		"the fragment was stored":     {blobtest.Fault{After: blobtest.ErrFault}, nil, 2},
		"the fragment was not stored": {blobtest.Fault{Hang: true}, segment.ErrSealed, 1},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				n := w.start("n1")
				w.start("n2")
				x := n.newLog("a", fsm.LogConfig{})
				x.append(1)
				c.fault.Prefix = fragment.ChainKey(x.Epoch, 3)
				n.faults.Add(c.fault)
				answer := x.send()
				time.Sleep(time.Second)
				require.Empty(t, answer)

				w.must(fsm.NewBeginSeal(x.Epoch, 0, "n2"))
				require.ErrorIs(t, answer.await(), c.answer)
				require.NoError(t, n.AwaitEnd(t.Context(), x.Chain))
				require.Same(t, x.Chain, <-n.sealed)
				require.Nil(t, n.Get(x.Epoch))
				require.Equal(t, c.entries, n.entries(x))
				require.True(t, n.awaitNewSharedChain(x.Chain).Alive())
			})
		})
	}
}

func TestRetireFlushesBeforeItSeals(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.start("n1")
		x := n.newLog("a", dedicated)
		n.meta.setLease(false)
		answer := x.send()
		n.Retire(x.Chain)
		require.False(t, x.Alive())
		time.Sleep(10 * time.Second) // until only the renewal can start the fragment
		n.meta.setLease(true)
		require.NoError(t, answer.await())
		w.awaitSealed(x.Epoch)
		require.Len(t, w.chain(x.Epoch).Cuts, 1)
		require.Equal(t, 1, n.entries(x))
	})
}

func TestCloseFlushesOnceTheLeaseIsRenewed(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.start("n1")
		x := n.newLog("a", fsm.LogConfig{})
		n.meta.setLease(false)
		answer := x.send()
		time.AfterFunc(3*time.Second, func() { n.meta.setLease(true) })
		require.NoError(t, n.close())
		require.NoError(t, answer.await())
		require.Equal(t, fsm.ChainSealed, w.chain(x.Epoch).State)
	})
}

// The grant was committed, but its answer never reached the node.
func TestChainThatItsNodeDoesNotKnowIsSealed(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.start("n1")
		n.faults.Add(blobtest.Fault{Kind: blobtest.Create, Delay: time.Second})
		opened := n.newLog("a", dedicated) // is not known either while its opening is created
		w.awaitSealed(w.must(fsm.NewGrantChain("n1", 1, fsm.Grant{Window: 4})).Epoch)
		require.Equal(t, fsm.ChainOpen, w.chain(opened.Epoch).State)
		require.Len(t, n.Live(), 2)
	})
}

func TestAbandonAnswersWaitingAppends(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.start("n1")
		x := n.newLog("a", fsm.LogConfig{})
		n.meta.setLease(false)
		answer := x.send()
		reason := errors.New("the metadata have stopped")
		n.Abandon(reason)
		require.ErrorIs(t, answer.await(), segment.ErrSealed)
		require.Equal(t, reason, n.Err())
	})
}

func TestViewOfARetiredChainIsStale(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.start("n1")
		c := n.Shared()
		n.Retire(c)
		w.awaitSealed(c.Epoch)
		w.must(fsm.NewRetireChains([]fragment.Epoch{c.Epoch}))
		_, err := n.View(c.Epoch)
		require.ErrorIs(t, err, metadata.ErrStale)
	})
}
