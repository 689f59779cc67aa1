package clienttest

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// untilCaughtUp follows a log until OnCaughtUp is called, and returns what it has read by then.
func untilCaughtUp(t *testing.T, log *wpd.Log, from wpd.Position, opts ...wpd.ReadOption) (seen []string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	opts = append(opts, wpd.Follow(), wpd.OnCaughtUp(func(next wpd.LSN) {
		seen = append(seen, fmt.Sprint("at ", uint64(next)))
		cancel()
	}))
	for e, err := range log.Read(ctx, from, opts...) {
		if err != nil {
			require.ErrorIs(t, err, context.Canceled)
			break
		}
		seen = append(seen, string(e.Data))
	}
	return seen
}

func TestCaughtUpPassesLSNsWithoutEntries(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := testcluster.New(t, 1)
		marked, err := c.Client().Create(ctx, "marked", wpd.LogConfig{})
		require.NoError(t, err)
		_, err = c.Client().AppendAtomic(ctx, wpd.Atomic{Parts: []wpd.Part{{Log: marked, Entries: entriesOf("a")}}})
		require.NoError(t, err)
		_, err = marked.Tail(ctx, wpd.AtLeast(2)) // the marker
		require.NoError(t, err)
		cleaned, err := c.Client().Create(ctx, "cleaned", wpd.LogConfig{Compaction: forgetful})
		require.NoError(t, err)
		put(t, cleaned, "a=1", "a=2")
		_, err = c.Client().AppendAtomic(ctx, wpd.Atomic{Parts: []wpd.Part{{Log: cleaned, Entries: []wpd.Entry{wpd.Keyed([]byte("a"), []byte("3"))}}}})
		require.NoError(t, err)
		_, err = cleaned.Tail(ctx, wpd.AtLeast(4)) // the marker
		require.NoError(t, err)
		_, err = c.Client().RunGC(ctx)
		require.NoError(t, err)

		for _, client := range []*wpd.Client{c.Client(), c.Node(0).Client()} {
			for name, want := range map[string][]string{"marked": {"a", "at 3"}, "cleaned": {"3", "at 5"}} {
				log, err := client.Log(ctx, name)
				require.NoError(t, err)
				require.Equal(t, want, untilCaughtUp(t, log, wpd.Earliest, wpd.Linearizable()))
				require.Equal(t, want, untilCaughtUp(t, log, wpd.Earliest, wpd.Linearizable(), wpd.Where("true")))
			}
		}

		waiting, cancel := context.WithCancel(ctx)
		defer cancel()
		r, err := marked.CursorReader(ctx, "replica", wpd.Earliest, wpd.Follow(), wpd.OnCaughtUp(func(wpd.LSN) { cancel() }))
		require.NoError(t, err)
		defer r.Close()
		_, err = r.NextBatch(waiting)
		require.NoError(t, err)
		require.NoError(t, waiting.Err(), "the caller has yet to process the entry")
		_, err = r.NextBatch(waiting)
		require.ErrorIs(t, err, context.Canceled)
	})
}
