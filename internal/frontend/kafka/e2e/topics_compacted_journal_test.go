package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// A node reads another's journal log in part from the bucket, and in part from the writer.
func TestCompactedJournalLogThroughEveryNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, ctx := testcluster.New(t, 3), t.Context()
		log, err := c.Client().Create(ctx, "table", wpd.LogConfig{Durability: wpd.DurabilityJournal, Compaction: wpd.Compaction{Enabled: true}})
		require.NoError(t, err)
		w, err := log.Writer(ctx)
		require.NoError(t, err)
		defer w.Close()
		put := func(keys string) {
			for _, key := range []byte(keys) {
				_, err := w.AppendBatch(ctx, []wpd.Entry{wpd.Keyed([]byte{key}, nil)})
				require.NoError(t, err)
			}
		}
		put("abaacaa")
		_, err = c.Client().RunGC(ctx)
		require.NoError(t, err)
		put("de")
		for _, i := range c.Up() {
			log, err := c.Node(i).Client().Log(ctx, "table")
			require.NoError(t, err)
			read := func(from wpd.Position, limit uint64) (all []wpd.LSN) {
				for e, err := range log.Read(ctx, from, wpd.Limit(limit), wpd.Linearizable()) {
					require.NoError(t, err)
					all = append(all, e.LSN)
				}
				return all
			}
			require.Equal(t, []wpd.LSN{2, 5, 7, 8, 9}, read(wpd.Earliest, 7))
			require.Equal(t, []wpd.LSN{5, 7, 8}, read(wpd.From(3), 3))
			require.Equal(t, []wpd.LSN{5, 7, 8, 9}, read(wpd.Last(4), 0))
		}
	})
}
