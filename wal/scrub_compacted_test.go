package wal_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

// TestScrubCompacted: the scrub reads the packs, kept fragments and both index copies of
// compacted cuts, and nothing of a retired chain. It names each of them that is lost or damaged.
func TestScrubCompacted(t *testing.T) {
	inScrubbedGroup(t, func(g *group) {
		id, gone := g.create("x", api.LogConfig{}), g.create("gone", api.LogConfig{})
		old := g.start("old", nil)
		old.writer(gone).puts(10)
		old.stop()
		g.meta.must(g, fsm.NewDeleteLog(gone))
		old = g.start("old", nil)
		old.writer(id).puts(10)
		old.stop()
		a, reads := g.startNoted("a", scrubbing)
		w := a.writer(id)
		w.put(strings.Repeat("x", 1<<20)) // large enough to stay where it is
		w.puts(10)
		g.collect()
		require.True(g, g.chain(1).Retired)
		reads.take()
		time.Sleep(2 * time.Minute)
		wellAt(g, a)
		require.NotContains(g, fmt.Sprint(reads.take()), fragment.ChainPrefix(1))

		sealed, open := g.mem.Keys(fragment.PackPrefix(2)), g.mem.Keys(fragment.PackPrefix(3))
		require.Len(g, sealed, 3, "a pack and two copies of the index")
		require.Len(g, open, 3)
		problems := func() (all []string) {
			time.Sleep(2 * time.Minute)
			for _, p := range a.Scrub().Problems {
				all = append(all, fmt.Sprintf("%s %s %s %d-%d", p.Kind, p.Object, p.Name, p.From, p.To))
			}
			return all
		}
		for key, lost := range map[string]string{
			sealed[0]: "x 1-11", sealed[1]: " 0-0", sealed[2]: " 0-0", open[0]: "x 12-22",
			fragment.ChainKey(3, 2): "x 11-12", fragment.ChainKey(3, 0): " 0-0", fragment.ChainKey(2, g.chain(2).Seal.At): " 0-0",
		} {
			restore := g.lose(key)
			require.Equal(g, []string{"missing " + key + " " + lost}, problems())
			restore()
		}
		require.Empty(g, problems())

		b, _ := g.mem.Object(open[0])
		b[len(b)/2] ^= 1
		g.mem.Put(open[0], b)
		g.lose(sealed[1])
		g.lose(sealed[2])
		require.Equal(g, []string{"missing " + sealed[1] + "  0-0", "missing " + sealed[2] + "  0-0", "corrupt " + open[0] + " x 12-22"}, problems())
		require.Contains(g, a.Scrub().Problems[0].Detail, "both copies")
	})
}

// TestScrubAcrossCollection: the scrub pauses in a chain, which is then compacted or retired,
// and collected. It reports nothing, also if its node hears of that only much later.
func TestScrubAcrossCollection(t *testing.T) {
	for _, retired := range []bool{false, true} {
		t.Run(fmt.Sprintf("retired=%v", retired), func(t *testing.T) {
			inScrubbedGroup(t, func(g *group) {
				id := g.create("x", api.LogConfig{})
				old := g.start("old", nil)
				old.writer(id).puts(30)
				old.stop()
				a := g.start("a", scrubbing)
				resume := a.pauseReads(1, func() {})
				a.view.freeze()
				if retired {
					g.meta.must(g, fsm.NewDeleteLog(id))
				}
				g.collect()
				g.collected(1, 20)
				resume()
				time.Sleep(90 * time.Second)
				require.Zero(g, a.Scrub().Passes)
				a.view.thaw()
				time.Sleep(3 * time.Minute)
				wellAt(g, a)
				require.NotContains(g, g.out.String(), "scrub: object is damaged")
			})
		})
	}
}
