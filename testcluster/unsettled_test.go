package testcluster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// TestReadOfUnsettled: an entry is in the bucket, and the writer does not know, for
// want of an answer. Who has read it where the writer is out of reach can go on
// behind it at every other node.
func TestReadOfUnsettled(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		// The writer must keep its log although its requests to the bucket fail.
		c := New(t, 3, WithConfig(func(_ int, c *node.Config) { c.Cluster.NoEarlyVerdicts = true }))
		log, err := c.Client().Create(t.Context(), "a", wpd.LogConfig{})
		require.NoError(t, err)
		w, err := log.Writer(t.Context())
		require.NoError(t, err)
		_, err = w.Append(t.Context(), []byte("1"))
		require.NoError(t, err)
		writer := c.Writer("a")
		there := c.others(writer)
		c.lead(there[1]) // whom both sides of the cut reach
		mute := []*blobtest.Rule{
			c.Node(writer).Faults.Add(blobtest.Fault{Kind: blobtest.Create, After: blobtest.ErrFault}),
			c.Node(writer).Faults.Add(blobtest.Fault{Kind: blobtest.Read, Before: blobtest.ErrFault}),
		}
		second := w.AppendAsync(t.Context(), wpd.Entry{Data: []byte("2")})
		require.NoError(t, mute[0].Wait(t.Context(), 1))
		c.Partition(c.Names(writer), c.Names(there[0]))
		tail := func(through int, level wpd.ReadOption) (wpd.LSN, error) {
			log, err := c.Node(through).Client().Log(t.Context(), "a")
			require.NoError(t, err)
			return log.Tail(t.Context(), level)
		}
		time.Sleep(2 * time.Second)
		lsn, err := tail(there[0], wpd.MaxLag(time.Second))
		require.NoError(t, err)
		require.EqualValues(t, 3, lsn)
		_, err = tail(there[0], wpd.Linearizable())
		require.ErrorIs(t, err, wpd.ErrUnavailable)
		lsn, err = tail(there[1], wpd.Linearizable())
		require.NoError(t, err)
		require.EqualValues(t, 2, lsn, "the writer knows")
		log, err = c.Node(there[1]).Client().Log(t.Context(), "a")
		require.NoError(t, err)
		r, err := log.Reader(t.Context(), wpd.From(3), wpd.Follow())
		require.NoError(t, err)
		require.NoError(t, r.Close())
		for _, rule := range mute {
			rule.Remove()
		}
		lsn, err = second.Wait(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, 2, lsn)
	})
}

// An entry is in the bucket, but its writer node has no reply. A read of a prefix there catches up without the entry, and
// gets it later from any node's position.
func TestPrefixReadOfUnsettled(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := New(t, 3, WithConfig(func(_ int, c *node.Config) { c.Cluster.NoEarlyVerdicts = true }))
		log, err := c.Client().Create(t.Context(), "a", wpd.LogConfig{})
		require.NoError(t, err)
		w, err := log.Writer(t.Context())
		require.NoError(t, err)
		_, err = w.Append(t.Context(), []byte("1"))
		require.NoError(t, err)
		writer := c.Writer("a")
		info, err := log.Info(t.Context())
		require.NoError(t, err)
		chain := fragment.ChainPrefix(fragment.Epoch(info.Extents[0].Chain))
		mute := []*blobtest.Rule{
			c.Node(writer).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: chain, After: blobtest.ErrFault}),
			c.Node(writer).Faults.Add(blobtest.Fault{Kind: blobtest.Read, Prefix: chain, Before: blobtest.ErrFault}),
		}
		second := w.AppendAsync(t.Context(), wpd.Entry{Data: []byte("2")})
		require.NoError(t, mute[1].Wait(t.Context(), 1))
		catchUp := func(through int, from string) (lsns []wpd.LSN, position string) {
			r, err := c.Node(through).Client().ReadPrefix(t.Context(), "a", wpd.PrefixOptions{From: from})
			require.NoError(t, err)
			for page := (wpd.PrefixPage{}); !page.CaughtUp; {
				page, err = r.Next(t.Context())
				require.NoError(t, err)
				for _, e := range page.Entries {
					lsns = append(lsns, e.LSN)
				}
			}
			require.NoError(t, r.Close())
			return lsns, r.Position()
		}
		lsns, ahead := catchUp(c.others(writer)[0], wpd.PrefixEarliest)
		require.Equal(t, []wpd.LSN{1, 2}, lsns)
		lsns, behind := catchUp(writer, wpd.PrefixEarliest)
		require.Equal(t, []wpd.LSN{1}, lsns)

		for _, rule := range mute {
			rule.Remove()
		}
		_, err = second.Wait(t.Context())
		require.NoError(t, err)
		_, err = w.Append(t.Context(), []byte("3"))
		require.NoError(t, err)
		lsns, _ = catchUp(writer, behind)
		require.Equal(t, []wpd.LSN{2, 3}, lsns)
		lsns, _ = catchUp(writer, ahead)
		require.Equal(t, []wpd.LSN{3}, lsns)
	})
}
