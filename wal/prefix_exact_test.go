package wal_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// bookmark returns a model that has caught up.
func (m *member) bookmark() *readModel {
	r := m.readPrefix(newReadModel("")).drain()
	require.NoError(m.g, r.Close())
	return r.clone()
}

// Each collection joins the cuts and merges the packs that the earlier positions lie in.
func TestPrefixPositionsStayExactThroughMerges(t *testing.T) {
	inPrefixGroup(t, func(g *group) {
		a, c := g.node("a"), g.node("c")
		x, y := g.plainWriter(a, "p/x"), g.plainWriter(a, "p/y")
		var marks []*readModel
		for round := range 6 {
			for range 3 {
				x.puts(1 + round%2)
				marks = append(marks, c.bookmark())
				y.puts(2)
			}
			g.collect()
		}
		g.collected(g.chains("a")[0].Epoch, 5)
		require.Len(g, g.chain(g.chains("a")[0].Epoch).Compactable(), 1, "the cuts are joined")
		for _, mark := range marks {
			r := c.readPrefix(mark).drain()
			r.has(x.id, x.all...)
			r.has(y.id, y.all...)
			require.Zero(g, r.missed)
		}
	})
}

// The packs of level 8 have no origins. A later position lies after all of them, also once they are merged with new ones.
func TestPrefixPositionsAcrossTheRaiseOfTheLevel(t *testing.T) {
	inGroupAtLevel(t, fsm.LevelServed, func(g *group) {
		a := g.node("a")
		w := g.plainWriter(a, "p/x")
		w.puts(3)
		old := a.bookmark()
		w.puts(3)
		g.collect()
		g.meta.must(g, fsm.NewSetFeature(fsm.LevelServed, api.LevelExactPositions))

		resumed := a.readPrefix(old).drain()
		resumed.has(w.id, w.all...)
		require.Equal(g, 3, resumed.repeats)
		require.True(g, resumed.missed.MayHaveMissed)
		exact := resumed.clone()
		for range 4 {
			w.puts(3)
			g.collect()
		}
		r := a.readPrefix(exact).drain()
		r.has(w.id, w.all...)
		require.Zero(g, r.missed)
	}, "a")
}

func TestPrefixReadSaysThatItMayRepeatAfterDamageToAPacksDirectory(t *testing.T) {
	inPrefixGroup(t, func(g *group) {
		w := g.plainWriter(g.node("a"), "p/x")
		w.puts(3)
		mark := g.node("c").bookmark()
		w.puts(3)
		g.collect()
		for _, key := range g.mem.Keys("packs/") {
			b, _ := g.mem.Object(key)
			if head, err := fragment.DecodeHead(b); err == nil && head.Kind == fragment.KindPack {
				at, _ := head.Directory()
				damaged := slices.Clone(b)
				damaged[at] ^= 0xff
				g.mem.Put(key, damaged)
			}
		}
		r := g.node("b").readPrefix(mark).drain()
		r.has(w.id, w.all...)
		require.Equal(g, 3, r.repeats)
	})
}

// The bucket is put back to a copy, and the metadata are not. No index then says which logs the lost fragments had.
func TestPrefixReadReportsALossOfUnknownExtent(t *testing.T) {
	for _, writtenAgain := range []bool{false, true} {
		inPrefixGroup(t, func(g *group) {
			a, b := g.node("a"), g.node("b")
			w := g.plainWriter(a, "p/x")
			w.puts(2)
			marks := []*readModel{newReadModel(""), a.bookmark()}
			copied := g.mem.Clone()
			w.puts(1)
			marks = append(marks, a.bookmark())
			w.puts(2)
			epoch := g.chains("a")[0].Epoch
			g.meta.must(g, fsm.NewRequestCuts())
			synctest.Wait()
			a.stop()
			require.NotEmpty(g, g.chain(epoch).Cuts)
			for _, key := range slices.Concat(g.mem.Keys(fragment.ChainPrefix(epoch)), g.mem.Keys(fragment.IndexPrefix(epoch))) {
				if _, kept := copied.Object(key); !kept {
					g.lose(key)
				}
			}
			if writtenAgain {
				b.writer(w.id).put("new")
			}
			for _, mark := range marks {
				r := g.node("c").readPrefix(mark)
				var err error
				for err == nil {
					_, err = r.page()
				}
				var loss *api.PrefixLossError
				require.ErrorAs(g, err, &loss)
				require.EqualValues(g, 3, loss.Loss.From)
				words := b.readPrefix(r.clone()).drain().words[w.id]
				require.Equal(g, writtenAgain, slices.Contains(words, "new"))
			}
		})
	}
}

func TestPrefixReadReportsOnlyUnreadTrims(t *testing.T) {
	for _, c := range []struct {
		unread    int
		compacted bool
		from      fragment.LSN
	}{{0, false, 0}, {0, true, 0}, {2, false, 6}, {2, true, 6}, {20, false, 6}, {20, true, 0}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			inPrefixGroup(t, func(g *group) {
				a := g.node("a")
				w := g.plainWriter(a, "p/x")
				w.puts(5)
				mark := g.node("c").bookmark()
				w.puts(c.unread + 1)
				left := fragment.LSN(len(w.all))
				require.NoError(g, a.Trim(g.Context(), logservice.Trim{Log: w.id, Before: left}))
				if c.compacted {
					g.collect()
					g.collected(g.chains("a")[0].Epoch, 5)
				}
				r := g.node("b").readPrefix(mark)
				if c.unread > 0 {
					_, err := r.page()
					var trim *api.PrefixTrimError
					require.ErrorAs(g, err, &trim)
					require.Equal(g, api.PrefixTrim{Name: "p/x", Log: w.id, From: c.from, To: left}, trim.Trim)
				}
				other := a.readPrefix(r.clone())
				for _, r := range []*prefixReader{r, other} {
					r.drain().has(w.id, append(w.all[:5:5], w.all[left-1])...)
					require.Zero(g, r.missed)
				}
				require.Zero(g, a.readPrefix(newReadModel("")).drain().missed)
			})
		})
	}
}

// A fork's inherited entries have no rows of their own.
func TestPrefixReadReportsInheritedEntriesThatAreGone(t *testing.T) {
	for _, before := range []fragment.LSN{4, 6} {
		inPrefixGroup(t, func(g *group) {
			a, c := g.node("a"), g.node("c")
			source := g.plainWriter(a, "q/source")
			source.puts(5)
			require.NoError(g, a.Trim(g.Context(), logservice.Trim{Log: source.id, Before: 2}))
			mark := c.bookmark()
			fork, err := a.Fork(g.Context(), api.ForkRequest{Source: source.id, Name: "p/fork"})
			require.NoError(g, err)
			require.NoError(g, a.Trim(g.Context(), logservice.Trim{Log: fork.ID, Before: before}))

			r := c.readPrefix(mark.clone())
			_, err = r.page()
			var trim *api.PrefixTrimError
			require.ErrorAs(g, err, &trim)
			require.Equal(g, api.PrefixTrim{Name: "p/fork", Log: fork.ID, From: 2, To: before}, trim.Trim)
			require.Len(g, r.drain().words[fork.ID], int(6-before))
			require.Zero(g, a.readPrefix(r.clone()).drain().missed)
			require.Zero(g, a.readPrefix(newReadModel("")).drain().missed)

			require.NoError(g, a.Delete(g.Context(), logservice.Delete{Log: fork.ID}))
			require.Equal(g, []api.DeletedLog{{Name: "p/fork", Log: fork.ID}}, c.readPrefix(mark).drain().missed.DeletedLogs)
		})
	}
}

func TestPrefixReadReportsOnlyUnreadDeletions(t *testing.T) {
	inPrefixGroup(t, func(g *group) {
		a, c := g.node("a"), g.node("c")
		read, unread, outside := g.plainWriter(a, "p/read"), g.plainWriter(a, "p/unread"), g.plainWriter(a, "q/outside")
		read.puts(2)
		unread.puts(2)
		mark := c.bookmark()
		unread.puts(1)
		outside.puts(1)
		for _, w := range []*writer{read, unread, outside} {
			require.NoError(g, a.Delete(g.Context(), logservice.Delete{Log: w.id}))
		}
		for range 2 {
			r := c.readPrefix(mark.clone()).drain()
			require.Equal(g, api.PrefixPage{DeletedLogs: []api.DeletedLog{{Name: "p/unread", Log: unread.id}}}, r.missed)
			require.Zero(g, a.readPrefix(r.clone()).drain().missed)
			require.Zero(g, a.readPrefix(newReadModel("")).drain().missed)
			g.collect()
		}

		newer := c.bookmark()
		g.meta.must(g, fsm.NewForgetDeletions(3))
		require.Equal(g, api.PrefixPage{MayHaveMissed: true}, c.readPrefix(mark).drain().missed)
		require.Zero(g, c.readPrefix(newer).drain().missed)
	})
}

// A reader is inside its first round while a log that it has not reached gets more entries, loses all, and is compacted.
func TestPrefixReadReportsWhatIsGoneBeforeItHasCaughtUp(t *testing.T) {
	for _, deleted := range []bool{false, true} {
		for _, later := range []int{0, 1, 2 * fragment.DroppedSpansMax} {
			t.Run(fmt.Sprint(deleted, later), func(t *testing.T) {
				inPrefixGroup(t, func(g *group) {
					a := g.node("a")
					first, w := g.plainWriter(a, "p/first"), g.plainWriter(a, "p/x")
					w.puts(1)
					mark := a.bookmark()
					first.puts(1)
					w.puts(2)
					request := api.PrefixRequest{Prefix: "p/", From: mark.position, AllowIncomplete: true, PageEndAfter: 1}
					st, err := a.Service.Reads().ReadPrefix(g.Context(), request, 1, a.Service.Read)
					require.NoError(g, err)
					defer st.Close()
					page, err := st.Next(g.Context())
					require.NoError(g, err)
					require.Len(g, page.Runs, 1)
					st.Release()

					w.puts(later)
					end := fragment.LSN(len(w.all) + 1)
					require.NoError(g, a.Trim(g.Context(), logservice.Trim{Log: w.id, Before: end}))
					if deleted {
						require.NoError(g, a.Delete(g.Context(), logservice.Delete{Log: w.id}))
					}
					g.collect()
					g.collected(g.chains("a")[0].Epoch, 3)

					page, err = st.Next(g.Context())
					require.NoError(g, err)
					require.True(g, page.CaughtUp)
					if deleted {
						require.Equal(g, []api.DeletedLog{{Name: "p/x", Log: w.id}}, page.DeletedLogs)
						require.LessOrEqual(g, page.DeletedFrom[0], fragment.LSN(2), "the reader lacks LSN 2")
					} else {
						require.Len(g, page.Trimmed, 1)
						require.Equal(g, end, page.Trimmed[0].To)
					}
				})
			})
		}
	}
}

// The last extents of a log that has moved may all be empty, and a trim drops the earlier ones.
func TestPrefixReadReportsTheDeletionOfALogThatHasMoved(t *testing.T) {
	for moves := range 4 {
		for _, c := range []struct{ isNew, trimmed bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
			t.Run(fmt.Sprint(moves, c), func(t *testing.T) {
				inPrefixGroup(t, func(g *group) {
					mark := g.node("c").bookmark()
					w := g.plainWriter(g.node("a"), "p/x")
					if !c.isNew {
						w.puts(1)
						mark = g.node("c").bookmark()
					}
					w.puts(2)
					for _, name := range []string{"b", "c", "b"}[:moves] {
						w.moveTo(g.node(name))
					}
					if c.trimmed {
						require.NoError(g, w.m.Trim(g.Context(), logservice.Trim{Log: w.id, Before: fragment.LSN(len(w.all) + 1)}))
					}
					require.NoError(g, w.m.Delete(g.Context(), logservice.Delete{Log: w.id}))
					g.collect()
					missed := g.node("c").readPrefix(mark).drain().missed
					require.Contains(g, missed.DeletedLogs, api.DeletedLog{Name: "p/x", Log: w.id})
				})
			})
		}
	}
}

// Each entry is a batch and a fragment of its own, which is the worst case.
func TestOriginsAddLittleToTheStoredBytes(t *testing.T) {
	for _, c := range []struct{ logs, entries, bytes int }{{1, 300, 20}, {30, 300, 100}, {200, 300, 200}} {
		stored := map[uint64]int{}
		for _, level := range []uint64{fsm.LevelServed, api.LevelExactPositions} {
			inGroupAtLevel(t, level, func(g *group) {
				var writers []*writer
				for i := range c.logs {
					writers = append(writers, g.plainWriter(g.node("a"), fmt.Sprint("p/", i)))
				}
				rnd := rand.New(rand.NewPCG(1, 2))
				for range c.entries {
					writers[rnd.IntN(c.logs)].put(strings.Repeat("x", c.bytes))
				}
				g.collect()
				for _, key := range g.mem.Keys("packs/") {
					b, _ := g.mem.Object(key)
					stored[level] += len(b)
				}
			}, "a")
		}
		ratio := float64(stored[api.LevelExactPositions]) / float64(stored[fsm.LevelServed])
		t.Logf("%+v: %.4f", c, ratio)
		require.Greater(t, ratio, 1.0)
		require.LessOrEqual(t, ratio, 1.02)
	}
}
