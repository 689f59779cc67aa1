package chains_test

import (
	"context"
	"fmt"
	"io/fs"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
)

var dedicated = fsm.LogConfig{Dedicated: true}

func TestLogsShareTheChainThatOpenCreates(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.start("n1")
		c := n.Shared()
		require.Equal(t, []string{fragment.ChainKey(c.Epoch, 0)}, w.mem.Keys(""))

		a, b := n.newLog("a", fsm.LogConfig{}), n.newLog("b", fsm.LogConfig{})
		require.Same(t, c, a.Chain)
		require.Same(t, c, b.Chain)
		require.Equal(t, []*chains.Chain{c}, n.Live())
		a.append(3)
		require.Equal(t, 3, n.entries(a), "the view of an own chain has what is not cut yet")
	})
}

func TestOpenRefusesOutdatedMetadata(t *testing.T) {
	for name, outdate := range map[string]func(*node){
		"the epoch is in use":       func(n *node) { n.w.mem.Put(fragment.ChainKey(1, 0), []byte("an older opening")) },
		"the cluster was recovered": func(n *node) { n.meta.replaced.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				n := w.boot("n1")
				outdate(n)
				require.ErrorIs(t, n.Open(t.Context()), fs.ErrExist)
				require.Empty(t, n.Live())
			})
		})
	}
}

// lostOutcomeError is the error of a proposal whose leader has stopped.
type lostOutcomeError struct{}

func (lostOutcomeError) Error() string   { return "the outcome is unknown" }
func (lostOutcomeError) Uncertain() bool { return true }

func TestOpenOutlastsALeaderThatStops(t *testing.T) {
	for i, proposal := range []string{"the seal", "the grant"} {
		for _, applied := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, applied=%v", proposal, applied), func(t *testing.T) {
				inWorld(t, func(t *testing.T, w *world) {
					earlier := w.start("n1")
					x := earlier.newLog("a", fsm.LogConfig{})
					x.append(3)
					earlier.crash()

					n := w.boot("n1")
					var proposals atomic.Int64
					n.meta.intercept = func(c *fsmpb.Command) (fsm.Result, error) {
						if proposals.Add(1) != int64(i+1) {
							return w.apply(c)
						}
						if applied {
							w.must(c)
						}
						return fsm.Result{}, lostOutcomeError{}
					}
					require.NoError(t, n.Open(t.Context()))
					require.Greater(t, proposals.Load(), int64(i+1), "proposals, with the lost one")
					require.Equal(t, 3, n.entries(x))
					shared := n.Shared().Epoch
					for e := x.Epoch; e < shared; e++ {
						require.Equal(t, fsm.ChainSealed, w.chain(e).State, "chain %d", e)
					}
					n.newLog("b", fsm.LogConfig{}).append(1)
				})
			})
		}
	}
}

func TestOpenRetriesOnlyUntilItsContextEnds(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.boot("n1")
		n.meta.intercept = func(*fsmpb.Command) (fsm.Result, error) { return fsm.Result{}, lostOutcomeError{} }
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.ErrorIs(t, n.Open(ctx), lostOutcomeError{})
		require.Error(t, ctx.Err())
		require.Empty(t, n.Live())
	})
}

func TestDedicatedChainsAreLimited(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.start("n1")
		a, b := n.newLog("a", dedicated), n.newLog("b", dedicated)
		require.Equal(t, a.log, w.chain(a.Epoch).Log)
		require.ElementsMatch(t, []*chains.Chain{n.Shared(), a.Chain, b.Chain}, n.Live())
		again, err := n.chainFor(a.log)
		require.NoError(t, err)
		require.Same(t, a.Chain, again)

		third := w.create("c", dedicated)
		_, err = n.chainFor(third)
		require.ErrorAs(t, err, new(*api.LimitError))
		n.Retire(a.Chain)
		_, err = n.chainFor(third)
		require.NoError(t, err)
	})
}

func TestOnlyTheSharedChainIsRetried(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.start("n1")
		own, shared := w.create("own", dedicated), w.create("shared", fsm.LogConfig{})
		old := n.Shared()
		n.meta.cutOff.Store(true)
		n.Retire(old)
		_, err := n.chainFor(own)
		require.ErrorIs(t, err, errNoLeader)
		_, err = n.chainFor(shared)
		require.ErrorIs(t, err, api.ErrUnavailable)

		n.meta.cutOff.Store(false)
		n.awaitNewSharedChain(old)
		w.awaitSealed(old.Epoch)
		_, err = n.chainFor(own)
		require.NoError(t, err)
	})
}

func TestNodeStopsWritingForGood(t *testing.T) {
	for name, c := range map[string]struct {
		cause func(*node)
		err   any
	}{
		"it was removed": {func(n *node) { n.w.must(fsm.NewRemoveNode("n1")) }, new(*fsm.RemovedError)},
		"a later boot":   {func(n *node) { n.w.boot("n1") }, new(*fsm.StaleError)},
		"a foreign object": {func(n *node) {
			x := n.newLog("a", fsm.LogConfig{})
			n.w.mem.Put(fragment.ChainKey(x.Epoch, 2), []byte("not ours"))
			require.Error(n.w.t, x.send().await())
		}, new(*segment.ForeignError)},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				n := w.start("n1")
				c.cause(n)
				w.await("the node fails", func() bool { return n.Err() != nil })
				<-n.Failed()
				require.ErrorAs(t, n.Err(), c.err)
				require.Empty(t, n.Live())
				_, err := n.For(t.Context(), chains.Slot{})
				require.ErrorIs(t, err, api.ErrUnavailable)
			})
		})
	}
}

func TestUnusedChainIsRetiredAfterAMinute(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.start("n1")
		used := n.newLog("used", dedicated)
		unused, err := n.chainFor(w.create("unused", dedicated))
		require.NoError(t, err)
		n.RetireUnused()
		time.Sleep(59 * time.Second)
		n.RetireUnused()
		require.True(t, unused.Alive())

		time.Sleep(time.Second)
		n.RetireUnused()
		w.awaitSealed(unused.Epoch)
		require.ElementsMatch(t, []*chains.Chain{n.Shared(), used.Chain}, n.Live())
		require.EqualValues(t, 1, n.Shared().Epoch, "the shared chain stays without a log")
	})
}

func TestLocate(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n1, n2 := w.start("n1"), w.start("n2")
		x := n1.newLog("a", fsm.LogConfig{})
		locate := func(n *node) chains.Location {
			at, err := n.Locate(x.log)
			require.NoError(t, err)
			return at
		}
		require.Same(t, x.Chain, locate(n1).Mine)
		require.NoError(t, n1.Elsewhere(locate(n1)))
		require.Nil(t, locate(n2).Mine)
		require.Equal(t, &api.ElsewhereError{Node: "n1", Addr: "n1:1"}, n2.Elsewhere(locate(n2)))

		n1.crash()
		w.must(fsm.NewBeginSeal(x.Epoch, 0, "n1"))
		require.Equal(t, fsm.ChainSealing, locate(n2).Chain.State)
		require.NoError(t, n2.Elsewhere(locate(n2)), "no node writes a chain that is being sealed")

		w.must(fsm.NewBeginSeal(x.Epoch, 0, "n2"))
		w.awaitSealed(x.Epoch)
		require.Nil(t, locate(n2).Chain)
		w.must(fsm.NewDeleteLog(x.log))
		_, err := n2.Locate(x.log)
		require.ErrorIs(t, err, api.ErrDeleted)
	})
}

func TestFeedEndsWithItsChain(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.start("n1")
		c := n.Shared()
		frames := 0
		send := func([]byte) error {
			frames++
			return nil
		}
		time.AfterFunc(time.Second, func() { n.Retire(c) })
		require.ErrorIs(t, n.Feed(t.Context(), c.Epoch, nil, send), api.ErrMoved)
		require.Positive(t, frames)
		require.ErrorIs(t, n.Feed(t.Context(), 99, nil, send), api.ErrMoved)
		require.NoError(t, n.close())
		require.ErrorIs(t, n.Feed(t.Context(), c.Epoch, nil, send), api.ErrClosed)
	})
}

// While a chain is being opened, an unknown one may be that chain. No later change of the metadata is needed to seal it.
func TestOrphanIsSealedOnceAnOpeningHasEnded(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		n := w.start("n1")
		slot := chains.Slot{Log: w.create("a", dedicated)}
		opening := n.faults.Add(blobtest.Fault{Kind: blobtest.Create, Hang: true})
		opened := make(chan error, 1)
		go func() {
			_, err := n.For(t.Context(), slot)
			opened <- err
		}()
		synctest.Wait()
		require.Equal(t, 1, opening.Waiting())

		orphan, err := n.meta.Grant(t.Context(), fsm.Grant{Window: 4})
		require.NoError(t, err)
		synctest.Wait()
		require.Equal(t, fsm.ChainOpen, w.chain(orphan).State)

		opening.Release()
		opening.Remove()
		require.NoError(t, <-opened)
		w.awaitSealed(orphan)
	})
}
