package chains_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
)

// hangJournals makes all further writes to a node's journal disk hang, until the test ends.
func (w *world) hangJournals(name string) {
	answers := make(chan struct{})
	w.hung.Store(name, answers)
	w.t.Cleanup(func() { close(answers) })
}

// requireSettled requires that the node has given up a chain, and that no time had to pass for that.
func (n *node) requireSettled(x *writer) {
	n.w.t.Helper()
	synctest.Wait()
	require.Equal(n.w.t, fsm.ChainSealed, n.w.chain(x.Epoch).State)
	require.Nil(n.w.t, n.Get(x.Epoch))
	require.Len(n.w.t, n.sealed, 1)
}

func TestWriterWithoutTheBucketGivesUpItsChain(t *testing.T) {
	for name, c := range map[string]struct {
		config  fsm.LogConfig
		retired bool
		answer  error
		entries int
	}{
		"bucket chain":          {answer: segment.ErrSealed, entries: 1},
		"retired bucket chain":  {config: dedicated, retired: true, answer: segment.ErrSealed, entries: 1},
		"journal chain":         {config: journaled, entries: 2},
		"retired journal chain": {config: journaled, retired: true, entries: 2},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				nodes := w.startWithJournals("n1", "n2", "n3")
				n := nodes[0]
				x := n.newLog("a", c.config)
				x.append(1)
				cut := n.faults.Add(blobtest.Fault{Hang: true})
				answer := x.send()
				time.Sleep(2 * time.Second)
				require.Positive(t, cut.Waiting())
				if c.retired {
					n.Retire(x.Chain)
				}

				w.must(fsm.NewBeginSeal(x.Epoch, 0, "n2"))
				n.requireSettled(x)
				require.ErrorIs(t, answer.await(), c.answer)
				require.Equal(t, c.entries, nodes[2].entries(x))

				time.Sleep(5 * time.Minute)
				require.Nil(t, w.chain(5), "four chains were granted at most: three shared ones, and the log's or the next shared one")
				cut.Release()
				cut.Remove()
				n.newLog("b", c.config).append(1)
			})
		})
	}
}

func TestRetiredChainIsGivenUpWhileItsLastCutHangs(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.start("n1")
		w.start("n2")
		x := n.newLog("a", dedicated)
		x.append(1)
		index := n.faults.Add(blobtest.Fault{Prefix: "index/", Hang: true})
		n.Retire(x.Chain)
		require.NoError(t, index.Wait(t.Context(), 1))
		w.must(fsm.NewBeginSeal(x.Epoch, 0, "n2"))
		n.requireSettled(x)
	})
}

func TestWriterLeavesTheSealToTheChosenNode(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		nodes := w.startWithJournals("n1", "n2", "n3")
		x := nodes[0].newLog("a", journaled)
		for _, n := range nodes {
			n.faults.Add(blobtest.Fault{Hang: true})
		}
		w.must(fsm.NewBeginSeal(x.Epoch, 0, "n2"))
		synctest.Wait()
		require.EqualValues(t, 1, w.chain(x.Epoch).DurableHint, "the writer has added what it knows")
		require.Equal(t, "n2", w.chain(x.Epoch).Sealer)
	})
}

func TestChainThatIsSealedBeforeItsOpeningIsReplaced(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.start("n1")
		w.start("n2")
		cut := n.faults.Add(blobtest.Fault{Hang: true})
		const next fragment.Epoch = 3
		for _, e := range []fragment.Epoch{n.Shared().Epoch, next} {
			w.must(fsm.NewBeginSeal(e, 0, "n2"))
			w.awaitSealed(e)
			synctest.Wait()
		}
		require.Nil(t, n.Shared())
		cut.Release()
		cut.Remove()
		synctest.Wait()
		require.Equal(t, next+1, n.Shared().Epoch)
	})
}

func TestOneHungJournalDiskDelaysNoSeal(t *testing.T) {
	for name, c := range map[string]struct {
		hung         string
		writerCutOff bool // so that it cannot seal from its memory
	}{
		"of the writer":                  {hung: "n1"},
		"of the writer, which is silent": {hung: "n1", writerCutOff: true},
		"of the sealer":                  {hung: "n2", writerCutOff: true},
		"of the third member":            {hung: "n3", writerCutOff: true},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				nodes := w.startWithJournals("n1", "n2", "n3")
				x := nodes[0].newLog("a", journaled)
				w.hangJournals(c.hung)
				nodes[0].meta.cutOff.Store(c.writerCutOff)
				x.append(2)
				time.Sleep(10 * time.Millisecond)
				require.Positive(t, w.journals[c.hung].Delay())

				w.must(fsm.NewBeginSeal(x.Epoch, 0, "n2"))
				nodes[0].requireSettled(x)
				require.Equal(t, 2, nodes[2].entries(x))
			})
		})
	}
}

func TestSealerDoesNotWaitForItsOwnFence(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		nodes := w.startWithJournals("n1", "n2", "n3")
		x, _ := nodes[0].onlyInJournals()
		synctest.Wait()
		nodes[0].crash()
		w.hangJournals("n2")
		third := make(chan struct{}) // holds the quorum back until the sealer's own fence has reached its disk
		w.hung.Store("n3", third)
		w.must(fsm.NewBeginSeal(x.Epoch, 0, "n2"))
		synctest.Wait()
		close(third)
		synctest.Wait()
		require.Equal(t, fsm.ChainSealed, w.chain(x.Epoch).State)
		require.Equal(t, 2, nodes[2].entries(x))
		time.Sleep(time.Second)
		require.Equal(t, time.Second, w.journals["n2"].Delay())
	})
}

func TestNewJournalChainAvoidsSlowNodes(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.verdicts = map[string]health.Verdict{"n2": {Cause: health.JournalDisk}, "n3": {Cause: health.Bucket}}
		x := w.startWithJournals("n1", "n2", "n3", "n4", "n5")[0].newLog("a", journaled)
		require.Equal(t, []string{"n1", "n3", "n4"}, w.chain(x.Epoch).Journals)
	})
}
