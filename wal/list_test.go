package wal_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/streams"
)

// A node without a cache lists idle logs from its summaries, and says of each what Info says.
func TestListingOfIdleLogsReadsIndexesOnce(t *testing.T) {
	old := indexstore.Limits
	indexstore.Limits = indexstore.Sizes{Whole: 600, Block: 200, RowPart: 4000, StatePart: 4000}
	t.Cleanup(func() { indexstore.Limits = old })
	const logs, plain = 80, 10
	inGroup(t, func(g *group) {
		rnd := rand.New(rand.NewPCG(1, 2))
		var writers []*writer
		a := g.start("a", func(c *wal.Config) { c.CutFragments = 100 })
		for i := range logs {
			prefix := "other"
			if i%(logs/plain) == 0 {
				prefix = "plain"
			}
			w := a.writer(g.create(fmt.Sprintf("%s-%03d-%d", prefix, rnd.IntN(1000), i), api.LogConfig{}))
			if prefix == "plain" {
				w.puts(2)
				continue
			}
			w.puts(rnd.IntN(3))
			writers = append(writers, w)
		}
		for _, w := range writers[:20] {
			require.NoError(g, a.Release(g.Context(), w.id))
			w.puts(rnd.IntN(3))
		}
		for _, w := range writers[15:30] {
			if len(w.all) > 0 {
				g.meta.must(g, fsm.NewTrim(w.id, 2, 2))
			}
		}
		closed := writers[40]
		closed.puts(1)
		_, err := a.Service.Streams().Do(g.Context(), streams.Request{Log: closed.id, Post: &streams.Post{Close: true}})
		require.NoError(g, err)
		a.crash()

		b, c := g.start("b", uncached), g.start("c", nil)
		g.takeOver("a", c)
		time.Sleep(time.Second)
		require.Equal(g, fsm.ChainSealed, g.chain(1).State)
		listed, _, err := b.List(g.Context(), logservice.Listing{AllowStale: true})
		require.NoError(g, err)
		require.Len(g, listed, logs)
		for _, have := range listed {
			want, err := c.Info(g.Context(), have.ID, api.WithSizes)
			require.NoError(g, err)
			require.Equal(g, want, have)
			require.Equal(g, have.ID == closed.id, have.Closed)
		}

		reads := b.faults.Count(blobtest.Read)
		require.Positive(g, reads)
		listed, _, err = b.List(g.Context(), logservice.Listing{Prefix: "plain", AllowStale: true})
		require.NoError(g, err)
		require.Len(g, listed, plain)
		require.Equal(g, reads, b.faults.Count(blobtest.Read))
	})
}
