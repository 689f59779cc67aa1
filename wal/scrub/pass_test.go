package scrub_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/gc/chaintest"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/chainmeta"
	"github.com/wpd-io/wpd/wal/scrub"
)

// Whichever segment a boot begins with, its pass wraps around and reads each object of the chain once.
func TestPassReadsEverything(t *testing.T) {
	for _, sealed := range []bool{false, true} {
		t.Run(fmt.Sprint("sealed=", sealed), func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				if sealed {
					w.Seal()
				}
				creates := w.Faults.Count(blobtest.Create)
				beginnings := make(map[string]bool)
				for boot := range uint64(16) {
					x := w.start(func(c *scrub.Config) { c.Boot = boot + 1 })
					status := x.nextPass()
					requireHealthy(t, status)
					objects := x.store.read(fragment.ChainsPrefix())
					require.ElementsMatch(t, w.Mem.Keys(fragment.ChainsPrefix()), objects)
					require.Subset(t, x.store.read("index/"), w.Mem.Keys("index/"))
					require.EqualValues(t, len(objects), status.ObjectsOf)
					require.GreaterOrEqual(t, status.Objects, status.ObjectsOf)
					require.EqualValues(t, x.store.bytes, status.Bytes)
					require.EqualValues(t, x.store.bytes, x.BytesRead())
					beginnings[objects[0]] = true
				}
				require.Equal(t, map[string]bool{key(0): true, key(5): true, key(9): true}, beginnings)
				require.Equal(t, creates, w.Faults.Count(blobtest.Create))
				require.Zero(t, w.Faults.Count(blobtest.Delete))
			})
		})
	}
}

func TestPassesFollowTheIntervalAndTheRate(t *testing.T) {
	const perSec = 256 << 10 // a small request costs a second
	inWorld(t, func(t *testing.T, w *world) {
		w.Fragments(2, 2*perSec, w.log)
		started := time.Now()
		before := w.Faults.Count(blobtest.Any)
		x := w.start(func(c *scrub.Config) { c.BytesPerSec = perSec })
		first := x.nextPass()
		requests := w.Faults.Count(blobtest.Any) - before
		require.Equal(t, 10*time.Minute, first.Began.Sub(started))
		// The large fragments cost two seconds each, and nothing waits for the cost of the last request.
		require.InDelta(t, requests+2-1, first.Ended.Sub(first.Began).Seconds(), 0.1)

		second := x.nextPass()
		require.Equal(t, 24*time.Hour, second.Began.Sub(first.Began))
		require.Equal(t, first.Objects, second.Objects)
		require.Equal(t, first.Bytes+second.Bytes, x.BytesRead())
	})
}

func TestPassGoesOnWhereAnOutageStoppedIt(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		var outage *blobtest.Rule
		stopped := make(chan struct{})
		x := w.start(beforeRead(func(k string) {
			if k == key(7) && outage == nil {
				outage = w.Faults.Add(blobtest.Fault{Before: blobtest.ErrFault})
				close(stopped)
			}
		}))
		<-stopped
		time.Sleep(3 * time.Hour) // a single unreadable object would be skipped by now
		require.Zero(t, x.Status().Passes)
		outage.Remove()

		requireHealthy(t, x.nextPass())
		require.ElementsMatch(t, w.Mem.Keys(fragment.ChainsPrefix()), x.store.read(fragment.ChainsPrefix()))
	})
}

func TestPassSkipsWhatStaysUnreadable(t *testing.T) {
	for name, unreadable := range map[string]func(*world) blobtest.Fault{
		"fragment": func(*world) blobtest.Fault { return blobtest.Fault{Kind: blobtest.Read, Prefix: key(2)} },
		"index": func(w *world) blobtest.Fault {
			return blobtest.Fault{Kind: blobtest.Read, Prefix: w.Chain().Seal.Index.Key}
		},
		"listing": func(*world) blobtest.Fault {
			return blobtest.Fault{Kind: blobtest.List, Prefix: fragment.IndexPrefix(chaintest.Epoch)}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.Seal()
				fault := unreadable(w)
				fault.Before = blobtest.ErrFault
				rule := w.Faults.Add(fault)
				restore := w.lose(key(6))
				missing := []string{"missing " + key(6) + " log1 [6, 7)"}
				x := w.start()
				status := x.nextPass()
				require.EqualValues(t, 1, status.Skipped)
				require.Equal(t, missing, problems(status))
				require.Subset(t, x.store.read(""), []string{key(1), key(3), key(9), key(13)})

				unanswered := w.Faults.Add(blobtest.Fault{Kind: blobtest.Read, Prefix: key(6), Before: blobtest.ErrFault})
				restore()
				require.Equal(t, missing, problems(x.nextPass()), "a problem stays while its object cannot be read")
				rule.Remove()
				unanswered.Remove()
				requireHealthy(t, x.nextPass())
			})
		})
	}
}

// addSealedChain adds a chain of a node that has only its seal and that seal's index.
func (w *world) addSealedChain(node string) {
	e := w.Must(fsm.NewGrantChain(node, 1, fsm.Grant{Window: 4})).Epoch
	w.Must(fsm.NewBeginSeal(e, 0, node))
	var chain segment.Chain
	w.View(func(s *fsm.State) {
		c, _ := s.Chain(e)
		chain = chainmeta.Chain(w.cluster, c)
	})
	sealed, err := segment.Seal(w.t.Context(), w.Store, segment.SealRequest{Chain: chain, Sealer: chain})
	require.NoError(w.t, err)
	w.Must(fsm.NewSeal(e, fsm.Seal{At: sealed.At, Index: sealed.Index}))
}

func TestLiveNodesDivideTheChains(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		for _, node := range []string{"other", "gone"} {
			w.Must(fsm.NewRegisterBoot(fsm.Node{Identity: node, Name: node, Boot: 1, Feature: fsm.FeatureLevel}))
		}
		for range 12 {
			w.addSealedChain("gone")
		}
		open := w.Must(fsm.NewGrantChain("other", 1, fsm.Grant{Window: 4})).Epoch
		share := func(node string) []string {
			x := w.start(func(c *scrub.Config) { c.Node = node })
			requireHealthy(t, x.nextPass())
			return x.store.read(fragment.ChainsPrefix())
		}
		all := w.Mem.Keys(fragment.ChainsPrefix())
		own := w.Mem.Keys(fragment.ChainPrefix(chaintest.Epoch))

		writers, others := share(w.Identity()), share("other")
		require.Subset(t, writers, own)
		require.Greater(t, len(writers), len(own))
		require.NotEmpty(t, others)
		require.ElementsMatch(t, all, append(writers, others...))

		w.Must(fsm.NewBeginSeal(open, 0, w.Identity())) // the other node's lease has expired
		require.ElementsMatch(t, all, share(w.Identity()))
	})
}
