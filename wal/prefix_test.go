package wal_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

// inPrefixGroup has the nodes a, b and c, with transactions, collection, and indexes of many small blocks.
func inPrefixGroup(t *testing.T, f func(g *group)) {
	old := indexstore.Limits
	indexstore.Limits = indexstore.Sizes{Whole: 300, Block: 100, RowPart: 4000, StatePart: 4000}
	t.Cleanup(func() { indexstore.Limits = old })
	inScrubbedGroup(t, func(g *group) {
		g.meta.must(g, fsm.NewCreateInternalLog(fsm.TransactionLogsPrefix+"0", fsm.LogConfig{EntryBytesMax: 1 << 20}, 1))
		for _, name := range []string{"a", "b", "c"} {
			g.start(name, uncached)
		}
		f(g)
	})
}

// readModel is what a reader of the prefix "p/" has applied. It tolerates only the repeats that a page announces.
type readModel struct {
	words    map[fragment.LogID][]string
	last     map[fragment.LogID]fragment.LSN
	position string
	repeats  int
	missed   api.PrefixPage // the notices of all pages
}

func newReadModel(from string) *readModel {
	return &readModel{words: map[fragment.LogID][]string{}, last: map[fragment.LogID]fragment.LSN{}, position: from}
}

func (r *readModel) clone() *readModel {
	c := &readModel{words: maps.Clone(r.words), last: maps.Clone(r.last), position: r.position}
	for id, words := range c.words {
		c.words[id] = slices.Clip(words)
	}
	return c
}

// prefixReader applies one stream to a readModel, and checks that the stream itself repeats nothing.
type prefixReader struct {
	*readModel
	api.PrefixStream
	g     *group
	given map[fragment.LogID]fragment.LSN
}

func (m *member) readPrefix(model *readModel) *prefixReader {
	m.g.Helper()
	st, err := m.Service.Reads().ReadPrefix(m.g.Context(), api.PrefixRequest{Prefix: "p/", From: model.position, Follow: true}, 1, m.Service.Read)
	require.NoError(m.g, err)
	m.g.Cleanup(func() { require.NoError(m.g, st.Close()) })
	model.position = st.Position()
	return &prefixReader{readModel: model, PrefixStream: st, g: m.g, given: map[fragment.LogID]fragment.LSN{}}
}

// page applies the next page. It returns context.DeadlineExceeded if none comes within a second.
func (r *prefixReader) page() (api.PrefixPage, error) {
	r.g.Helper()
	return r.pageWithin(time.Second)
}

func (r *prefixReader) pageWithin(wait time.Duration) (api.PrefixPage, error) {
	r.g.Helper()
	ctx, cancel := context.WithTimeout(r.g.Context(), wait)
	defer cancel()
	page, err := r.Next(ctx)
	r.position = r.Position()
	r.missed.DeletedLogs = append(r.missed.DeletedLogs, page.DeletedLogs...)
	r.missed.Trimmed = append(r.missed.Trimmed, page.Trimmed...)
	r.missed.MayRepeat = append(r.missed.MayRepeat, page.MayRepeat...)
	r.missed.MayHaveMissed = r.missed.MayHaveMissed || page.MayHaveMissed
	for _, run := range page.Runs {
		require.Regexp(r.g, "^p/", run.Name)
		for _, e := range run.Entries {
			require.Greater(r.g, e.LSN, r.given[run.Log], "one stream has gone back in %s", run.Name)
			r.given[run.Log] = e.LSN
			if e.LSN <= r.last[run.Log] {
				require.Contains(r.g, page.MayRepeat, run.Name, "LSN %d comes again", e.LSN)
				r.repeats++
				continue
			}
			r.last[run.Log] = e.LSN
			r.words[run.Log] = append(r.words[run.Log], string(e.Data))
		}
	}
	return page, err
}

// drain applies pages until no further one comes.
func (r *prefixReader) drain() *prefixReader {
	r.g.Helper()
	for {
		_, err := r.page()
		if errors.Is(err, context.DeadlineExceeded) {
			return r
		}
		require.NoError(r.g, err)
	}
}

func (r *prefixReader) has(id fragment.LogID, words ...string) {
	r.g.Helper()
	require.Equal(r.g, words, r.words[id])
}

func (g *group) plainWriter(m *member, name string) *writer {
	return m.writer(g.create(name, api.LogConfig{}))
}

func (w *writer) moveTo(m *member) {
	w.m.g.Helper()
	require.NoError(w.m.g, w.m.Release(w.m.g.Context(), w.id))
	w.at(m)
}

// begin appends a word in a new transaction, and returns the function that ends that.
func (w *writer) begin(producer int64, word string) (end func(commit bool)) {
	g := w.m.g
	join := func(context.Context, fragment.LogID) (txn.Grant, error) { return txn.Grant{Serial: 1}, nil }
	part := api.AtomicPart{Log: w.id, Entries: []fragment.Entry{{Data: []byte(word)}}}
	_, err := w.m.Transactions().Stage(g.Context(), txn.Producer{ID: producer}, join, part)
	require.NoError(g, err)
	return func(commit bool) {
		_, err := w.m.Transactions().End(g.Context(), w.id, txn.End{Decision: txn.Decision{Producer: producer, Serial: 1, Commit: commit}})
		require.NoError(g, err)
	}
}

func TestPrefixReadLoadsNoLogAndIdlesWithoutRequests(t *testing.T) {
	inPrefixGroup(t, func(g *group) {
		a, c := g.node("a"), g.node("c")
		rarelyCut := g.start("d", func(c *wal.Config) { c.CutFragments = 1000 }) // a reader that is behind a cut reads its index
		x, other := g.plainWriter(a, "p/x"), g.plainWriter(rarelyCut, "q/x")
		x.puts(20)
		other.puts(3)
		r := c.readPrefix(newReadModel("")).drain()
		later := g.plainWriter(g.node("b"), "p/later")
		later.puts(2)
		r.drain()
		require.Equal(g, map[fragment.LogID][]string{x.id: x.all, later.id: later.all}, r.words)
		require.False(g, c.Resident(x.id))

		before, position := c.requests(), r.position
		for range 60 {
			other.puts(1)
			r.drain()
		}
		require.Equal(g, before, c.requests(), "the logs of other prefixes cost no request")
		require.NotEqual(g, position, r.position, "and yet move the position")
	})
}

// The follower hears of a log's new chain before it hears of the last entries on the old one.
func TestPrefixReadKeepsTheOrderOfALogThatMoves(t *testing.T) {
	for _, seen := range []bool{false, true} {
		inPrefixGroup(t, func(g *group) {
			a, b, c := g.node("a"), g.node("b"), g.node("c")
			w := g.plainWriter(a, "p/x")
			w.puts(1)
			r := c.readPrefix(newReadModel("")).drain()
			if !seen {
				r = c.readPrefix(r.clone()).drain()
			}
			g.wires.hold("c", "a")
			w.puts(2)
			r.drain().has(w.id, w.all[0])
			w.moveTo(b)
			w.puts(2)
			r.drain().has(w.id, w.all...)
			g.wires.mend()
			r.drain().has(w.id, w.all...)
			require.Zero(g, r.repeats)
		})
	}
}

func TestPrefixReadRepeatsNothingWhenCompactionPassesIt(t *testing.T) {
	inPrefixGroup(t, func(g *group) {
		a, c := g.node("a"), g.node("c")
		x, y := g.plainWriter(a, "p/x"), g.plainWriter(a, "p/y")
		x.puts(5)
		y.puts(5)
		all := c.readPrefix(newReadModel("")).drain()
		fromTail := c.readPrefix(newReadModel(api.PrefixTail)).drain()
		away := all.clone()
		x.puts(20)
		g.collect()
		g.collected(g.chains("a")[0].Epoch, 5)

		all.drain().has(x.id, x.all...)
		require.Zero(g, all.repeats)
		require.Equal(g, map[fragment.LogID][]string{x.id: x.all[5:]}, fromTail.drain().words)
		c.readPrefix(away).drain().has(x.id, x.all...)
		require.Zero(g, away.missed)
	})
}

// Compaction passes the tail before the first page. The log also grows while the read looks up where another one ends.
func TestPrefixReadFromTailReturnsNoOlderEntry(t *testing.T) {
	for _, follow := range []bool{true, false} {
		inPrefixGroup(t, func(g *group) {
			a, b, c := g.node("a"), g.node("b"), g.node("c")
			busy, idle := g.plainWriter(a, "p/busy"), g.plainWriter(b, "p/idle")
			busy.puts(5)
			idle.puts(1)
			b.crash()
			g.takeOver("b", a)
			g.awaitSeals("b")
			var grown atomic.Bool
			c.faults.Hook(func(_ context.Context, op blobtest.Op) error {
				if strings.HasPrefix(op.Key, "index/") && !grown.Swap(true) {
					busy.puts(1)
					time.Sleep(time.Second) // until the feed has brought it
				}
				return nil
			})
			st, err := c.Service.Reads().ReadPrefix(g.Context(), api.PrefixRequest{Prefix: "p/", From: api.PrefixTail, Follow: follow}, 1, c.Service.Read)
			require.NoError(g, err)
			require.True(g, grown.Load())
			busy.puts(20)
			g.collect()
			g.collected(g.chains("a")[0].Epoch, 5)

			page, err := st.Next(g.Context())
			require.NoError(g, err)
			require.NoError(g, st.Close())
			if follow {
				require.EqualValues(g, 6, page.Runs[0].Entries[0].LSN)
				return
			}
			require.Empty(g, page.Runs)
			require.True(g, page.CaughtUp)
			rest := c.readPrefix(newReadModel(page.Position)).drain()
			require.Equal(g, map[fragment.LogID][]string{busy.id: busy.all[5:]}, rest.words)
		})
	}
}

func TestPrefixReadReturnsHeldEntriesWithTheirMarker(t *testing.T) {
	inPrefixGroup(t, func(g *group) {
		a, b, c := g.node("a"), g.node("b"), g.node("c")
		w := g.plainWriter(a, "p/x")
		w.put("before")
		first := w.begin(1, "committed")
		second := w.begin(2, "aborted")
		w.put("behind")
		live := c.readPrefix(newReadModel("")).drain()
		live.has(w.id, "before")
		early, late := live.clone(), live.clone()
		fromTail := c.readPrefix(newReadModel(api.PrefixTail))

		w.put("after the position")
		resumed := b.readPrefix(early).drain()
		resumed.has(w.id, "before")
		w.moveTo(b)
		second(false)
		first(true)
		want := []string{"before", "committed", "behind", "after the position"}
		live.drain().has(w.id, want...)
		resumed.drain().has(w.id, want...)
		a.readPrefix(late).drain().has(w.id, want...)
		fromTail.drain().has(w.id, want[1:]...)
	})
}

// asOfLevel8 returns a position as a node at that level would have made it.
func (g *group) asOfLevel8(position string) string {
	scope := api.PrefixScope{Cluster: g.cluster, Incarnation: 1, Prefix: "p/"}
	p, err := scope.Decode(position)
	require.NoError(g, err)
	return scope.Encode(p)
}

// An exact position lists the held entries. With any other, the search for their markers outlasts several streams.
func TestPrefixReadResumesBeforeALongBacklogOfTransactions(t *testing.T) {
	inPrefixGroup(t, func(g *group) {
		c := g.start("d", func(c *wal.Config) { c.CacheBytes = 4 << 20 })
		w := g.plainWriter(g.node("a"), "p/x")
		end := w.begin(1, "held")
		exact := c.readPrefix(newReadModel("")).drain().clone()
		inexact := newReadModel(g.asOfLevel8(exact.position))
		for i := range 400 {
			w.put(fmt.Sprintf("%60000d", i))
		}
		end(true)
		c.faults.Hook(func(context.Context, blobtest.Op) error {
			time.Sleep(900 * time.Millisecond)
			return nil
		})
		streamsUntilAnEntry := func(model *readModel) (n int) {
			for ; len(model.words[w.id]) == 0; n++ {
				from := model.position
				r := c.readPrefix(model)
				_, err := r.pageWithin(20 * time.Second)
				require.NoError(g, err)
				require.NoError(g, r.Close())
				require.NotEqual(g, from, model.position, "each stream gets ahead")
				require.Less(g, n, 100)
			}
			require.Equal(g, "held", model.words[w.id][0])
			return n
		}
		require.Greater(g, streamsUntilAnEntry(inexact), 2)
		require.Equal(g, 1, streamsUntilAnEntry(exact))
	})
}

func TestPrefixReadReportsALossAndGoesOn(t *testing.T) {
	inPrefixGroup(t, func(g *group) {
		a, c := g.node("a"), g.node("c")
		w := g.plainWriter(a, "p/x")
		w.puts(20)
		rows, err := a.Rows(g.Context(), w.id, 3, 1)
		require.NoError(g, err)
		g.lose(fragment.ChainKey(g.chains("a")[0].Epoch, rows[0].N))

		r := c.readPrefix(newReadModel(""))
		for err == nil {
			_, err = r.page()
		}
		loss, ok := errors.AsType[*api.PrefixLossError](err)
		require.True(g, ok, "%v", err)
		require.Equal(g, "p/x", loss.Name)
		require.Equal(g, []fragment.LSN{3, 4}, []fragment.LSN{loss.Loss.From, loss.Loss.To})
		require.Equal(g, loss.Position, r.position)
		r.has(w.id, w.all[:2]...)
		kept := slices.Concat(w.all[:2], w.all[3:])
		g.node("b").readPrefix(r.clone()).drain().has(w.id, kept...)
		r.drain().has(w.id, kept...)
	})
}

func TestPrefixReadWaitsForItsMetadata(t *testing.T) {
	inPrefixGroup(t, func(g *group) {
		a, c := g.node("a"), g.node("c")
		r := c.readPrefix(newReadModel("")).drain()
		c.view.freeze()
		w := g.plainWriter(a, "p/x")
		w.puts(2)
		require.Empty(g, r.drain().words)
		c.view.thaw()
		r.drain().has(w.id, w.all...)
	})
}

// A node learns of a cut from the chain's writer, and so can have its index before the metadata show the log on that chain.
func TestPrefixReadWaitsForTheMetadataOfACut(t *testing.T) {
	inPrefixGroup(t, func(g *group) {
		a, c := g.node("a"), g.node("c")
		id := g.create("p/x", api.LogConfig{})
		other := g.plainWriter(a, "q/other")
		other.puts(1)
		r := c.readPrefix(newReadModel("")).drain()
		c.view.freeze()
		w := a.writer(id)
		w.puts(2)
		g.meta.must(g, fsm.NewRequestCuts())
		synctest.Wait()
		require.NotEmpty(g, g.chains("a")[0].Cuts)
		require.Empty(g, r.drain().words)
		c.view.thaw()
		w.puts(1)
		r.drain().has(w.id, w.all...)
	})
}

func TestIdlePrefixReadGivesItsPrefetchBack(t *testing.T) {
	inPrefixGroup(t, func(g *group) {
		a, c := g.node("a"), g.node("c")
		w := g.plainWriter(a, "p/x")
		for i := range 100 {
			w.put(fmt.Sprintf("%100000d", i))
		}
		r := c.readPrefix(newReadModel(""))
		_, err := r.page()
		require.NoError(g, err)
		require.Positive(g, c.Prefetched())
		require.Less(g, c.Prefetched(), int64(5<<20), "it has not shown yet that it is fast")
		time.Sleep(6 * time.Second)
		require.Zero(g, c.Prefetched())
		r.drain().has(w.id, w.all...)
	})
}

func TestPrefixReadWithoutFollowEndsWhenCaughtUp(t *testing.T) {
	inPrefixGroup(t, func(g *group) {
		a, c := g.node("a"), g.node("c")
		w := g.plainWriter(a, "p/x")
		c.readPrefix(newReadModel("")).drain()
		g.wires.hold("c", "a")
		w.puts(1)
		st, err := c.Service.Reads().ReadPrefix(g.Context(), api.PrefixRequest{Prefix: "p/"}, 1, c.Service.Read)
		require.NoError(g, err)
		page, err := st.Next(g.Context())
		require.NoError(g, err)
		require.True(g, page.CaughtUp)
		require.Len(g, page.Runs, 1, "the feed lags, but the bucket has the entry")
		_, err = st.Next(g.Context())
		require.Equal(g, io.EOF, err)
		require.NoError(g, st.Close())
		g.wires.mend()
	})
}

func TestPrefixReadRefusesAPositionFromTheFuture(t *testing.T) {
	inPrefixGroup(t, func(g *group) {
		scope := api.PrefixScope{Cluster: g.cluster, Incarnation: 1, Prefix: "p/"}
		open := g.chains("a")[0].Epoch
		for _, point := range []api.PrefixPoint{{Epoch: 99}, {Log: 99}, {Epoch: open, Open: []api.ChainEnd{{Epoch: open, N: 3}}}} {
			for _, m := range g.alive() {
				from := scope.Encode(api.PrefixPosition{From: point})
				_, err := m.Service.Reads().ReadPrefix(g.Context(), api.PrefixRequest{Prefix: "p/", From: from}, 1, m.Service.Read)
				require.ErrorIs(g, err, api.ErrInvalid)
				require.ErrorContains(g, err, "beyond what the cluster holds")
			}
		}
	})
}

// prefixStorm changes logs at random, while a reader reads a few pages at a time and resumes from old positions.
type prefixStorm struct {
	*group
	rnd     *rand.Rand
	writers []*writer
	open    map[*writer]func(commit bool)
	reader  *prefixReader
	saved   []*readModel
}

func (s *prefixStorm) anyNode() *member { return s.alive()[s.rnd.IntN(3)] }

func (s *prefixStorm) step(n int) {
	w := s.writers[s.rnd.IntN(len(s.writers))]
	switch dice := s.rnd.IntN(100); {
	case dice < 35:
		w.puts(1 + s.rnd.IntN(3))
	case dice < 45: // several of these fill a page, so that positions lie inside rounds
		w.put(fmt.Sprintf("%30000d", n))
	case dice < 50:
		s.writers = append(s.writers, s.plainWriter(s.anyNode(), fmt.Sprint("p/", n)))
	case dice < 60:
		w.moveTo(s.anyNode())
	case dice < 70 && s.open[w] == nil:
		s.open[w] = w.begin(int64(n+1), fmt.Sprint("transaction ", n))
	case dice < 70:
		s.open[w](s.rnd.IntN(3) > 0)
		delete(s.open, w)
	case dice < 72 && s.open[w] == nil:
		fork, err := w.m.Fork(s.Context(), api.ForkRequest{Source: w.id, Name: fmt.Sprint("p/fork", n)})
		require.NoError(s, err)
		s.writers = append(s.writers, s.anyNode().writer(fork.ID))
	case dice < 74:
		s.collect()
	case dice < 78:
		s.wires.hold(s.anyNode().name, s.anyNode().name)
	case dice < 81:
		s.wires.mend()
	case dice < 86:
		require.NoError(s, s.reader.Close())
		s.reader = s.anyNode().readPrefix(s.saved[max(len(s.saved)-1-s.rnd.IntN(4), 0)].clone())
	default:
		if _, err := s.reader.page(); !errors.Is(err, context.DeadlineExceeded) {
			require.NoError(s, err)
		}
		require.Zero(s, s.reader.missed)
		s.saved = append(s.saved, s.reader.clone())
	}
}

func TestPrefixReadEndsWithWhatTheLogsHold(t *testing.T) {
	for seed := range uint64(testenv.Pick(testenv.Scale(4, 12), 300)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inPrefixGroup(t, func(g *group) {
				s := &prefixStorm{group: g, rnd: rand.New(rand.NewPCG(seed, 0)), open: map[*writer]func(bool){}, saved: []*readModel{newReadModel("")}}
				s.writers = append(s.writers, g.plainWriter(g.node("a"), "p/first"))
				s.reader = g.node("c").readPrefix(newReadModel(""))
				for n := range 300 {
					s.step(n)
				}
				g.wires.mend()
				for _, w := range s.writers {
					if end := s.open[w]; end != nil {
						end(true)
					}
				}
				synctest.Wait()
				models := []*readModel{s.reader.drain().readModel, g.node("b").readPrefix(newReadModel("")).drain().readModel}
				for _, w := range s.writers {
					want := w.m.committed(w.id)
					for _, model := range models {
						require.True(g, slices.Equal(want, model.words[w.id]), "log %d: %d words, want %d", w.id, len(model.words[w.id]), len(want))
					}
				}
			})
		})
	}
}

// committed returns the words that an ordinary reader gets. Markers and aborted entries come to it as empty ones.
func (m *member) committed(id fragment.LogID) []string {
	return slices.DeleteFunc(m.all(id, api.Level{Linearizable: true}), func(word string) bool { return word == "" })
}
