package chains_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
)

var journaled = fsm.LogConfig{Journal: true}

// registry is a journal.Registry for a store that is never opened again.
type registry struct{}

func (registry) Load() ([]fragment.Epoch, error) { return nil, nil }
func (registry) Save([]fragment.Epoch) error     { return nil }

// startWithJournals starts nodes that keep each other's journals.
func (w *world) startWithJournals(names ...string) (nodes []*node) {
	w.journals = make(map[string]*journal.Store)
	for _, name := range names {
		store, err := journal.Open(journal.Options{
			Dir: w.t.TempDir(), Registry: registry{}, NoSync: true, Admit: func(context.Context, fragment.Epoch) error { return nil },
			Write: func(write func() error) error {
				if answers, hung := w.hung.Load(name); hung {
					<-answers.(chan struct{})
				}
				return write()
			},
		})
		require.NoError(w.t, err)
		w.t.Cleanup(func() { require.NoError(w.t, store.Close()) })
		w.journals[name] = store
	}
	for _, name := range names {
		nodes = append(nodes, w.start(name))
	}
	return nodes
}

// loseJournals makes the journals of nodes unreachable for good.
func (w *world) loseJournals(names ...string) {
	for _, name := range names {
		require.NoError(w.t, w.journals[name].Close())
	}
}

// onlyInJournals returns a log with two acknowledged entries that cannot be uploaded until the rule is removed.
func (n *node) onlyInJournals() (*writer, *blobtest.Rule) {
	x := n.newLog("a", journaled)
	outage := n.faults.Add(blobtest.Fault{Kind: blobtest.Create, Before: blobtest.ErrFault})
	x.append(2)
	return x, outage
}

func TestJournalChainIsSealedFromItsJournals(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		nodes := w.startWithJournals("n1", "n2", "n3")
		x, _ := nodes[0].onlyInJournals()
		require.Equal(t, []string{"n1", "n2", "n3"}, w.chain(x.Epoch).Journals)
		time.Sleep(time.Second) // the third journal catches up
		nodes[0].crash()
		w.loseJournals("n1")

		w.must(fsm.NewBeginSeal(x.Epoch, 0, "n2"))
		w.awaitSealed(x.Epoch)
		require.Equal(t, 2, nodes[2].entries(x))
	})
}

func TestSealWaitsForEnoughJournalsUntilTheLossIsAccepted(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		nodes := w.startWithJournals("n1", "n2", "n3")
		x, _ := nodes[0].onlyInJournals()
		time.Sleep(time.Second) // the third journal catches up
		nodes[0].crash()
		w.loseJournals("n1", "n3")
		w.down.Store("n1", true)

		n := nodes[1]
		w.must(fsm.NewBeginSeal(x.Epoch, 0, "n2"))
		time.Sleep(2 * time.Minute)
		require.Equal(t, fsm.ChainSealing, w.chain(x.Epoch).State)
		require.ErrorAs(t, n.Blocked()[x.Epoch], new(*journal.TooFewError))

		require.ErrorIs(t, n.CheckJournalsGone(t.Context(), x.Epoch), api.ErrForbidden, "n3 still runs")
		w.down.Store("n3", true)
		time.Sleep(2 * time.Minute)
		require.Equal(t, fsm.ChainSealing, w.chain(x.Epoch).State)
		require.ErrorContains(t, n.Blocked()[x.Epoch], "wpd cluster accept-loss")

		require.NoError(t, n.CheckJournalsGone(t.Context(), x.Epoch))
		w.must(fsm.NewAcceptJournalLoss(x.Epoch))
		w.awaitSealed(x.Epoch)
		require.Equal(t, 2, n.entries(x), "the journal that is left has them")
		require.Empty(t, n.Blocked())
	})
}

func TestNodeStartsAlthoughAnEarlierChainLacksJournals(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		old := w.startWithJournals("n1", "n2", "n3")[0]
		x, _ := old.onlyInJournals()
		old.crash()
		w.loseJournals("n2", "n3")
		w.start("n1").newLog("b", fsm.LogConfig{}).append(1)
		require.Equal(t, fsm.ChainSealing, w.chain(x.Epoch).State)
	})
}

func TestWriterSealsItsChainWhenTheQuorumIsLost(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.startWithJournals("n1", "n2", "n3")[0]
		x := n.newLog("a", journaled)
		w.loseJournals("n3")
		w.down.Store("n3", true)
		x.append(1)
		time.Sleep(30 * time.Second)
		require.True(t, x.Alive())
		require.Len(t, x.FailingJournals(), 1)

		x.append(1)
		w.loseJournals("n2")
		answer := x.send()
		w.awaitSealed(x.Epoch)
		acknowledged := 2
		if answer.await() == nil {
			acknowledged++
		}
		require.GreaterOrEqual(t, n.entries(x), acknowledged)
	})
}

func TestChainWithAFailedJournalGetsBetterMembers(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.startWithJournals("n1", "n2", "n3", "n4")[0]
		x := n.newLog("a", journaled)
		w.loseJournals("n3")
		w.down.Store("n3", true)
		x.append(1)
		time.Sleep(14 * time.Second)
		require.True(t, x.Alive(), "the node may only be restarting")
		w.awaitSealed(x.Epoch)
		require.Equal(t, 1, n.entries(x))
		next, err := n.chainFor(x.log)
		require.NoError(t, err)
		require.Equal(t, []string{"n1", "n2", "n4"}, w.chain(next.Epoch).Journals)
	})
}

func TestLogsFallBackToTheBucketWithoutJournals(t *testing.T) {
	t.Run("too few nodes", func(t *testing.T) {
		inWorld(t, func(t *testing.T, w *world) {
			n := w.startWithJournals("n1", "n2")[0]
			require.Same(t, n.Shared(), n.newLog("a", journaled).Chain)
			require.ErrorContains(t, n.NoJournals(), "journals need 3 nodes")
		})
	})
	t.Run("the journals do not answer", func(t *testing.T) {
		inWorld(t, func(t *testing.T, w *world) {
			n := w.startWithJournals("n1", "n2", "n3")[0]
			w.loseJournals("n2", "n3")
			id := w.create("a", journaled)
			_, err := n.chainFor(id)
			require.ErrorIs(t, err, chains.ErrNoJournals)
			w.awaitSealed(4) // the chain that was tried follows the three shared ones
			time.Sleep(2 * chains.JournalRetry)
			require.Equal(t, chains.Slot{}, n.SlotFor(w.log(id)), "the failed nodes are avoided")
		})
	})
}

func TestRequestedCutWaitsForTheUpload(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		x, outage := w.startWithJournals("n1", "n2", "n3")[0].onlyInJournals()
		done := w.requestCuts(x.Epoch)
		time.Sleep(20 * time.Second)
		require.False(t, done())
		outage.Remove()
		w.await("the writer has cut", done)
		require.Equal(t, 2, w.cutEntries(x))
	})
}

func TestStopOfAJournalChain(t *testing.T) {
	t.Run("without the bucket", func(t *testing.T) {
		inWorld(t, func(t *testing.T, w *world) {
			n := w.startWithJournals("n1", "n2", "n3")[0]
			n.onlyInJournals()
			err := n.close()
			require.ErrorContains(t, err, "in journals only")
			require.NotErrorAs(t, err, new(flushed))
		})
	})
	t.Run("without a leader", func(t *testing.T) {
		inWorld(t, func(t *testing.T, w *world) {
			n := w.startWithJournals("n1", "n2", "n3")[0]
			x := n.newLog("a", journaled)
			x.append(1)
			n.meta.cutOff.Store(true)
			var unsealed flushed
			require.ErrorAs(t, n.close(), &unsealed)
			require.True(t, unsealed.Flushed())
			require.NoError(t, unsealed.SealInBucket(t.Context()))
			require.Equal(t, fragment.KindSeal, w.kindOf(x.Epoch, x.Writer.Durable()+1))
		})
	})
}
