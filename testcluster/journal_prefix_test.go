package testcluster

import (
	"context"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
)

func (x *journaled) openPrefix(node int, o wpd.PrefixOptions) *wpd.PrefixReader {
	x.Helper()
	r, err := x.Node(node).Client().ReadPrefix(x.soon(), "", o)
	require.NoError(x, err)
	x.Cleanup(func() { require.NoError(x, r.Close()) })
	return r
}

// catchUp adds the last LSN of each log to last, up to the page that has CaughtUp.
func (x *journaled) catchUp(r *wpd.PrefixReader, last map[string]wpd.LSN) map[string]wpd.LSN {
	x.Helper()
	for caughtUp := false; !caughtUp; {
		page, err := r.Next(x.soon())
		require.NoError(x, err)
		for _, e := range page.Entries {
			last[e.Log] = e.LSN
		}
		caughtUp = page.CaughtUp
	}
	return last
}

func TestPrefixCatchesUpWithJournaledEntries(t *testing.T) {
	t.Parallel()
	inJournaled(t, 3, nil, func(x *journaled) {
		var from string
		for node := range 3 {
			for _, follow := range []bool{false, true} {
				x.put(2, wpd.DurabilityJournal)
				require.Less(x, x.inBucket(), x.count)
				began := time.Now()
				r := x.openPrefix(node, wpd.PrefixOptions{From: from, Follow: follow})
				require.Equal(x, map[string]wpd.LSN{"a": wpd.LSN(x.count)}, x.catchUp(r, map[string]wpd.LSN{}), "node %d, follow %t", node, follow)
				require.Less(x, time.Since(began), time.Second, "it waits for no upload interval")
				from = r.Position()
			}
		}

		x.put(1, wpd.DurabilityJournal)
		other, err := x.Node(1).Client().ReadPrefix(x.soon(), "b", wpd.PrefixOptions{})
		require.NoError(x, err)
		require.Empty(x, x.catchUp(other, map[string]wpd.LSN{}))
		require.NoError(x, other.Close())
		require.Less(x, x.inBucket(), x.count, "a read of other logs causes no upload")
	})
}

// The read uploads the entries of a transaction when it opens, and the marker reaches the journals only afterwards.
func TestPrefixCatchesUpWithALateMarker(t *testing.T) {
	t.Parallel()
	inJournaled(t, 3, nil, func(x *journaled) {
		slow, err := x.Client().Create(x.soon(), "b", wpd.LogConfig{})
		require.NoError(x, err)
		_, err = x.Node(1).Node().MoveLog(x.soon(), "b", x.Node(1).Name)
		require.NoError(x, err)
		info, err := slow.Info(x.soon())
		require.NoError(x, err)
		appendToBoth := func(sequence uint64) {
			entries := []wpd.Entry{{Data: []byte("1")}}
			parts := []wpd.Part{{Log: x.log, Entries: entries}, {Log: slow, Entries: entries}}
			_, err := x.Client().AppendAtomic(x.soon(), wpd.Atomic{ID: "id", Sequence: sequence, Parts: parts})
			assert.NoError(x, err)
		}
		appendToBoth(0) // the next one needs no write before its entries
		time.Sleep(time.Second)
		hang := x.Node(1).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: fragment.ChainPrefix(info.Epoch), Hang: true})
		var appending sync.WaitGroup
		appending.Go(func() { appendToBoth(1) })
		x.Await("the second entry of the journal log", func() bool { return x.info().Tail == 4 })
		r, err := x.Node(2).Client().ReadPrefix(x.soon(), "a", wpd.PrefixOptions{})
		require.NoError(x, err)
		require.NotZero(x, hang.Hits())
		hang.Remove()
		hang.Release()
		appending.Wait()
		require.Equal(x, map[string]wpd.LSN{"a": 3}, x.catchUp(r, map[string]wpd.LSN{}))
		require.NoError(x, r.Close())
	})
}

func TestPrefixCatchesUpAfterATakeover(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*Cluster, ...int){"killed": (*Cluster).Kill, "paused": (*Cluster).Pause} {
		t.Run(name, func(t *testing.T) {
			inJournaled(t, 3, nil, func(x *journaled) {
				x.lead(1) // or the reads would wait for an election, which outlasts the takeover
				x.put(3, wpd.DurabilityJournal)
				fault(x.Cluster, 0)
				require.Zero(x, x.inBucket())
				follower := x.openPrefix(1, wpd.PrefixOptions{Follow: true})
				for _, r := range []*wpd.PrefixReader{x.openPrefix(2, wpd.PrefixOptions{}), follower} {
					require.Equal(x, map[string]wpd.LSN{"a": 3}, x.catchUp(r, map[string]wpd.LSN{}))
				}
			})
		})
	}
}

func TestPrefixDoesNotCatchUpWhileJournalsAreLost(t *testing.T) {
	t.Parallel()
	inJournaled(t, 3, nil, func(x *journaled) {
		x.put(3, wpd.DurabilityJournal)
		x.blockSeal(os.Remove)
		client := x.Node(1).Client()
		_, err := client.ReadPrefix(x.soon(), "", wpd.PrefixOptions{})
		require.ErrorIs(x, err, wpd.ErrUnavailable)
		require.ErrorContains(x, err, `log "a" may have acknowledged entries that are only in the journals`)

		follower := x.openPrefix(1, wpd.PrefixOptions{Follow: true})
		b, err := client.Create(x.soon(), "b", wpd.LogConfig{})
		require.NoError(x, err)
		w, err := b.Writer(x.soon())
		require.NoError(x, err)
		_, err = w.Append(x.soon(), []byte("1"))
		require.NoError(x, err)
		require.NoError(x, w.Close())
		last := map[string]wpd.LSN{}
		for waiting := x.soon(); ; {
			page, err := follower.Next(waiting)
			if err != nil {
				require.ErrorIs(x, err, context.DeadlineExceeded)
				break
			}
			require.False(x, page.CaughtUp)
			for _, e := range page.Entries {
				last[e.Log] = e.LSN
			}
		}
		require.Equal(x, map[string]wpd.LSN{"b": 1}, last, "the follower gets the other logs meanwhile")

		x.Start(0)
		require.Equal(x, map[string]wpd.LSN{"a": 3, "b": 1}, x.catchUp(follower, last))
	})
}
