package wal_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/offline"
)

// TestSlowReaderAcrossCollection: a reader has looked up rows, and their fragments are
// collected before it fetches them. It gets its entries, or learns of the trim or the
// deletion. A node that is cut off from the metadata answers unavailable until it has caught up.
func TestSlowReaderAcrossCollection(t *testing.T) {
	for _, where := range []string{"writer", "follower", "cut off", "sealed", "sealed and cut off"} {
		for _, change := range []string{"none", "trim", "delete"} {
			t.Run(where+"/"+change, func(t *testing.T) {
				inScrubbedGroup(t, func(g *group) {
					a, m := g.start("a", uncached), g.start("b", uncached)
					id := g.create("x", api.LogConfig{})
					w := a.writer(id)
					w.puts(30)
					switch where {
					case "writer":
						m = a
					case "sealed", "sealed and cut off":
						a.stop()
					}
					st := m.stream(id)
					got := words(g, st, 1, time.Minute)
					synctest.Wait()
					cutOff := where == "cut off" || where == "sealed and cut off"
					if cutOff {
						m.view.freeze()
					}
					switch change {
					case "trim":
						g.meta.must(g, fsm.NewTrim(id, 29, 31)) // beyond what a short read prefetches
					case "delete":
						g.meta.must(g, fsm.NewDeleteLog(id))
					}
					g.collect()
					g.collected(1, 10)
					if cutOff {
						more, err := drain(g, st)
						require.ErrorIs(g, err, segment.ErrStale)
						require.ErrorIs(g, err, api.ErrUnavailable)
						got = append(got, more...)
						_, err = m.Info(g.Context(), id, api.WithSizes)
						require.ErrorIs(g, err, segment.ErrStale, "a deleted index is not rebuilt")
						_, err = m.Read(g.Context(), api.ReadRequest{Log: id, From: api.FromTime, Time: 1})
						require.ErrorIs(g, err, api.ErrUnavailable)
						m.view.thaw()
					}
					more, err := drain(g, st)
					switch change {
					case "none":
						require.NoError(g, err)
						require.Equal(g, w.all, append(got, more...))
					case "trim":
						require.ErrorAs(g, err, new(*api.TrimmedError))
						require.Equal(g, w.all[28:], m.all(id, api.Level{}))
					case "delete":
						require.ErrorIs(g, err, api.ErrDeleted)
					}
				})
			})
		}
	}
}

// TestTrimKnownOnlyToTheWriter: a feed names a compacted cut that lacks trimmed rows. The
// follower has not heard of the trim, and must not take the missing rows for a loss.
func TestTrimKnownOnlyToTheWriter(t *testing.T) {
	inScrubbedGroup(t, func(g *group) {
		a, b := g.start("a", nil), g.start("b", nil)
		id := g.create("x", api.LogConfig{})
		w := a.writer(id)
		b.view.freeze()
		w.puts(30)
		g.meta.must(g, fsm.NewTrim(id, 20, 31))
		g.collect()
		synctest.Wait()
		_, err := drain(g, b.stream(id))
		require.ErrorIs(g, err, segment.ErrStale)
		st, err := b.Read(g.Context(), api.ReadRequest{Log: id, From: api.FromLSN, Value: 20})
		require.NoError(g, err)
		require.Equal(g, w.all[19:], words(g, st, 100, time.Minute), "the feed names the compacted index")
		require.NoError(g, st.Close())
		b.view.thaw()
	})
}

// TestRealLossAfterCollection: the loss of a pack, or of both copies of a compacted index, is
// reported for exactly its entries, also without a leader. The tail and the other cuts are
// unaffected, and an object that is put back can be read at once.
func TestRealLossAfterCollection(t *testing.T) {
	for _, what := range []string{"pack", "index"} {
		t.Run(what, func(t *testing.T) {
			inScrubbedGroup(t, func(g *group) {
				a := g.start("a", nil)
				id := g.create("x", api.LogConfig{})
				w := a.writer(id)
				w.puts(20)
				g.collect()
				w.puts(20)
				keys := g.mem.Keys("packs/") // the pack, then both copies
				require.Len(g, keys, 3)
				lost := keys[:1]
				if what == "index" {
					lost = keys[1:]
				}
				var restore func()
				for _, key := range lost {
					restore = g.lose(key)
				}
				b := g.start("b", nil)
				b.view.freeze()
				st := b.stream(id)
				_, err := drain(g, st)
				var loss *api.DataLossError
				require.ErrorAs(g, err, &loss)
				require.Equal(g, []any{fragment.LSN(1), fragment.LSN(21), lost[0]}, []any{loss.From, loss.To, loss.Object})
				rest, err := drain(g, st)
				require.NoError(g, err)
				require.Equal(g, w.all[20:], rest)
				restore()
				require.Equal(g, w.all, b.all(id, api.Level{}))
				b.view.thaw()
			})
		})
	}
}

// TestIncompleteIndexIsNotCached: an index is rebuilt while one of its fragments is missing
// too. Once the fragment is back, the next read gets its entry.
func TestIncompleteIndexIsNotCached(t *testing.T) {
	inScrubbedGroup(t, func(g *group) {
		a := g.start("a", nil)
		id := g.create("x", api.LogConfig{})
		w := a.writer(id)
		w.puts(20)
		a.stop()
		g.lose(g.chain(1).Cuts[0].Index.Key)
		restore := g.lose(fragment.ChainKey(1, 4))
		b := g.start("b", nil)
		_, err := drain(g, b.stream(id))
		require.ErrorAs(g, err, new(*api.DataLossError))
		restore()
		require.Equal(g, w.all, b.all(id, api.Level{}))
	})
}

// seals records the seals of chain 1 that a node proposes, and gets them into trouble.
func (m *member) seals(how trouble) <-chan *fsmpb.Seal {
	all := make(chan *fsmpb.Seal, 100)
	m.view.strike(func(c *fsmpb.Command) trouble {
		if c.GetSeal().GetEpoch() != 1 {
			return none
		}
		all <- c.GetSeal()
		return how
	})
	return all
}

// attachTwice appends two entries at a node, each in an extent of its own. A trim never drops
// the last two extents, so only now can the log's first chain be retired.
func (w *writer) attachTwice(m *member) {
	w.at(m)
	w.puts(1)
	require.NoError(m.g, m.Release(m.g.Context(), w.id))
	w.puts(1)
}

// TestSlowSecondSealer: a sealer pauses after it has read its cuts. Another one seals the
// chain, which is then collected or retired. The first resumes. If it sees the true seal, it
// takes the holes before that for losses, but checks before it creates gaps. If not, it creates
// a false seal. It proposes nothing, and neither the nodes nor Verify are affected.
func TestSlowSecondSealer(t *testing.T) {
	for name, x := range map[string]struct{ retired, cutOff, falseSeal bool }{
		"gaps":                         {},
		"gaps, cut off":                {cutOff: true},
		"gaps, retired":                {retired: true},
		"false seal":                   {falseSeal: true},
		"false seal, cut off":          {falseSeal: true, cutOff: true},
		"false seal, cut off, retired": {falseSeal: true, cutOff: true, retired: true},
	} {
		t.Run(name, func(t *testing.T) {
			inScrubbedGroup(t, func(g *group) {
				cutFragments, firstUncut := uint64(8), uint64(17)
				if x.falseSeal {
					cutFragments, firstUncut = 1000, 1
				}
				a := g.start("a", func(c *wal.Config) { c.CutFragments = cutFragments })
				b, c := g.start("b", uncached), g.start("c", uncached)
				id := g.create("x", api.LogConfig{})
				w := a.writer(id)
				w.putCuts(20)
				a.crash()
				proposed := b.seals(none)
				resume := b.pauseReads(1, func() { g.takeOver("a", b) })
				if x.cutOff {
					b.view.freeze()
				}
				g.takeOver("a", c)
				w.attachTwice(c)
				want := w.all
				if x.retired {
					require.NoError(g, c.Trim(g.Context(), logservice.Trim{Log: id, Before: 22}))
					want = want[21:]
				}
				g.collect()
				require.Equal(g, x.retired, g.chain(1).Retired)
				g.collected(1, firstUncut)
				resume()
				time.Sleep(10 * time.Second)
				b.view.thaw()
				time.Sleep(10 * time.Second)

				require.Empty(g, proposed)
				_, taken := g.mem.Object(fragment.ChainKey(1, firstUncut))
				require.Equal(g, x.falseSeal, taken)
				require.NotContains(g, g.out.String(), "level=ERROR")
				g.collect()
				for _, m := range []*member{b, c, g.start("d", nil)} {
					require.NoError(g, m.Err())
					require.Equal(g, want, m.all(id, api.Level{Linearizable: true}), m.name)
				}
				report, err := offline.Verify(g.Context(), blobstore.New(g.mem, blobstore.Options{}), offline.VerifyOptions{})
				require.NoError(g, err)
				for _, p := range report.Problems {
					require.Regexp(g, "^nodes/", p.Object, "a group writes no boot records, but all else is there: %v", p)
				}
			})
		})
	}
}

// TestSealerFindsChainSealed: a sealer pauses before it reads its cuts, and the chain is sealed
// and collected meanwhile. It does not touch the chain.
func TestSealerFindsChainSealed(t *testing.T) {
	inScrubbedGroup(t, func(g *group) {
		a, b := g.start("a", nil), g.start("b", nil)
		id := g.create("x", api.LogConfig{})
		w := a.writer(id)
		w.puts(20)
		a.view.strikeFirst(1, toldLate, func(c *fsmpb.Command) bool { return c.GetBeginSeal() != nil })
		stopping := make(chan struct{})
		go func() {
			defer close(stopping)
			a.stop()
		}()
		time.Sleep(500 * time.Millisecond)
		require.EqualValues(g, 1, a.view.struck.Load())
		g.takeOver("a", b)
		g.collect()
		g.collected(1, 10)
		before := a.requests()
		<-stopping
		require.Equal(g, before, a.requests())
		require.Equal(g, w.all, b.all(id, api.Level{}))
	})
}

// TestSealersAgreeBehindCompactedCut: the index of the last cut is lost, and the cut before it
// is compacted. Two sealers rebuild it from the compacted states, and propose the same seal.
func TestSealersAgreeBehindCompactedCut(t *testing.T) {
	inScrubbedGroup(t, func(g *group) {
		a, b, c := g.start("a", nil), g.start("b", nil), g.start("c", nil)
		id, quiet := g.create("x", api.LogConfig{}), g.create("quiet", api.LogConfig{})
		w, q := a.writer(id), a.writer(quiet)
		w.puts(20)
		q.puts(2)
		g.collect()
		w.puts(3)
		cuts := g.chain(1).Cuts
		require.Len(g, cuts, 2)
		require.True(g, cuts[0].Compacted())
		g.lose(cuts[1].Index.Key)
		a.crash()
		first, second := b.seals(notDone), c.seals(none)
		g.takeOver("a", b)
		one := <-first
		g.takeOver("a", c)
		require.Equal(g, one.String(), (<-second).String())
		for _, w := range []*writer{w, q} {
			stored := w.seq
			w.at(c)
			require.Equal(g, stored, w.seq)
			w.puts(1)
			require.Equal(g, w.all, b.all(w.id, api.Level{Linearizable: true}))
		}
	})
}

// TestWalkAcrossCollectionGivesNoOldTail: a linearizable read has confirmed that a chain is
// being sealed, and pauses before it walks. The chain is sealed and collected, and the reader's
// node hears nothing of that. It must not take the first hole for the chain's end.
func TestWalkAcrossCollectionGivesNoOldTail(t *testing.T) {
	for _, retired := range []bool{false, true} {
		t.Run(fmt.Sprintf("retired=%v", retired), func(t *testing.T) {
			inScrubbedGroup(t, func(g *group) {
				a := g.start("a", func(c *wal.Config) { c.CutFragments = 1000 })
				b, c := g.start("b", nil), g.start("c", nil)
				id := g.create("x", api.LogConfig{})
				w := a.writer(id)
				w.puts(5)
				require.Equal(g, w.all, b.all(id, api.Level{}))
				g.wires.cut("b", "a")
				w.puts(15)
				a.crash()
				c.view.freeze()
				g.takeOver("a", c)
				var tail fragment.LSN
				done := make(chan error, 1)
				resume := b.pauseReads(1, func() {
					go func() {
						var err error
						tail, _, err = b.Tail(g.Context(), id, api.Level{Linearizable: true})
						done <- err
					}()
				})
				b.view.freeze()
				c.view.thaw()
				w.attachTwice(c)
				if retired {
					require.NoError(g, c.Trim(g.Context(), logservice.Trim{Log: id, Before: 22}))
				}
				g.collect()
				require.Equal(g, retired, g.chain(1).Retired)
				g.collected(1, 7)
				resume()
				require.ErrorIs(g, <-done, segment.ErrStale, "tail %d", tail)
				b.view.thaw()
				tail, _, err := b.Tail(g.Context(), id, api.Level{Linearizable: true})
				require.NoError(g, err)
				require.EqualValues(g, 23, tail)
			})
		})
	}
}

// TestWalkAcrossCollectionKeepsProducers: a node takes a log over from an open chain, and
// pauses before it walks that. The fragments are collected meanwhile. The node still learns
// the whole producer table: a retry gets its original LSN.
func TestWalkAcrossCollectionKeepsProducers(t *testing.T) {
	for _, cutOff := range []bool{false, true} {
		t.Run(fmt.Sprintf("cut off=%v", cutOff), func(t *testing.T) {
			inScrubbedGroup(t, func(g *group) {
				a, b := g.start("a", func(c *wal.Config) { c.CutFragments = 1000 }), g.start("b", nil)
				id := g.create("x", api.LogConfig{})
				w := a.writer(id)
				w.puts(5)
				require.Equal(g, w.all, b.all(id, api.Level{}))
				g.wires.cut("b", "a")
				w.puts(15)
				require.NoError(g, a.Release(g.Context(), id))
				var retry *sending
				resume := b.pauseReads(1, func() { retry = b.send(id, batch(w.o, 20, w.all[19])) })
				if cutOff {
					b.view.freeze()
				}
				g.collect()
				g.collected(1, 7)
				resume()
				if cutOff {
					retry.waits()
					b.view.thaw()
				}
				retry.at(20)
				require.Equal(g, w.all, b.all(id, api.Level{}))
			})
		})
	}
}

// A log is detached and attached to the same chain again. A node that knows only of the
// detach learns the new entries from the chain. It must not call them lost.
func TestAttachedAgainIsNoLoss(t *testing.T) {
	inGroup(t, func(g *group) {
		a := g.start("a", func(c *wal.Config) { c.CutFragments = 1 })
		b := g.start("b", nil)
		id := g.create("x", api.LogConfig{})
		o := a.producer(id, "p")
		a.send(id, batch(o, 1, "one")).at(1)
		require.NoError(g, a.Release(g.Context(), id))
		synctest.Wait()
		b.view.freeze()
		a.send(id, batch(o, 2, "two")).at(2)
		synctest.Wait()
		a.send(id, batch(o, 3, "three")).at(3)
		synctest.Wait()

		st := b.stream(id)
		synctest.Wait() // until the feed has told b of the cuts
		got, err := drain(g, st)
		require.Equal(g, []string{"one"}, got)
		require.ErrorIs(g, err, api.ErrUnavailable)
		require.ErrorContains(g, err, "attachment 2")
		b.view.thaw()
		got, err = drain(g, st)
		require.NoError(g, err)
		require.Equal(g, []string{"two", "three"}, got)
		require.NoError(g, st.Close())
	})
}
