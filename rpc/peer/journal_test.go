package peer_test

import (
	"context"
	"errors"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/test/bufconn"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc/peer"
	"github.com/wpd-io/wpd/rpc/server"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/segment/journal/journaltest"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

const journalNode = "n2-00"

// serveJournals serves a store, and returns how to reach the node with an identity at its address.
func serveJournals(t *testing.T, store journal.Member) func(identity string) journal.Member {
	return serveJournalsAt(t, &node{t: t, l: bufconn.Listen(256 << 10)}, store)
}

func serveJournalsAt(t *testing.T, n *node, store journal.Member) func(identity string) journal.Member {
	var err error
	n.server, err = server.New(server.Config{
		Logs: noLogs{}, ClusterID: clusterID,
		Register: peer.RegisterJournals(clusterID, journalNode, func(context.Context) (journal.Member, error) { return store, nil }),
	})
	require.NoError(t, err)
	n.served.Go(func() { _ = n.server.Serve(n.l) }) // until it is closed
	t.Cleanup(n.close)
	c := n.client()
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return func(identity string) journal.Member {
		return c.Journals(identity, func(identity string) (health.Callee, error) {
			return health.Callee{Identity: identity, Addr: nodeAddr}, nil
		})
	}
}

// TestJournalStream sends records that span messages, faster than the disk takes them.
func TestJournalStream(t *testing.T) {
	for _, maxBytes := range []int{0, 300, 700 << 10} {
		bubble.Test(t, func(t *testing.T) {
			const perFragment, records = 4, 30
			o := journaltest.Options(t)
			var syncs atomic.Int32
			o.Write = func(write func() error) error {
				syncs.Add(1)
				time.Sleep(10 * time.Millisecond)
				return write()
			}
			store := journaltest.Open(t, o)
			remote := serveJournals(t, store)(journalNode)
			var committed atomic.Uint64
			failed := make(chan error, 1)
			s := store.NewSender(journal.SenderConfig{
				Epoch: 1, Members: []journal.Member{remote}, Committed: committed.Store, Failed: func(_ int, err error) { failed <- err },
			})
			defer s.Close()
			time.Sleep(time.Second)
			for seq := uint64(1); seq <= records; seq++ {
				r := journaltest.Record(seq, perFragment, maxBytes)
				s.Send(r.Fragment, r.Head, r.Body)
				time.Sleep(time.Millisecond)
			}
			time.Sleep(time.Second)
			require.EqualValues(t, records, committed.Load())
			require.Less(t, int(syncs.Load()), records, "records share a sync")
			s.Uploaded(2)
			time.Sleep(time.Second)

			var read, received int
			held, err := remote.Fence(t.Context(), 1, func() { received++ })
			require.NoError(t, err)
			_, err = store.Fence(t.Context(), 1, func() { read++ })
			require.NoError(t, err)
			require.Greater(t, min(read, received), 1+maxBytes/(256<<10), "each part counts as progress")
			require.True(t, held.Intact)
			require.Len(t, held.Records, records-2*perFragment)
			require.NoError(t, journaltest.Check(held, perFragment, maxBytes))
			s.Send(records, nil, nil)
			require.ErrorIs(t, <-failed, journal.ErrFenced)
			synctest.Wait()
			require.EqualValues(t, records, committed.Load())
		})
	}
}

// Each write is a system call, and wakes the other node.
func TestJournalStreamWritesLargePieces(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const records, recordBytes, averageMin = 8, 1 << 20, 48 << 10
		n := &node{t: t, l: bufconn.Listen(256 << 10)}
		store := journaltest.Open(t, journaltest.Options(t))
		remote := serveJournalsAt(t, n, store)(journalNode)
		var committed atomic.Uint64
		s := store.NewSender(journal.SenderConfig{Epoch: 1, Members: []journal.Member{remote}, Committed: committed.Store})
		defer s.Close()
		time.Sleep(time.Second)
		before := n.writes()
		for range records {
			s.Send(1, nil, make([]byte, recordBytes))
		}
		time.Sleep(time.Second)
		require.EqualValues(t, records, committed.Load())
		require.Less(t, n.writes()-before, int64(records*recordBytes/averageMin))
	})
}

func TestJournalNeverPassesForEmpty(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		o := journaltest.Options(t)
		member := serveJournals(t, journaltest.Open(t, o))

		_, err := member("n2-old").Fence(t.Context(), 1, nil)
		require.ErrorContains(t, err, `the journal is on node "n2-old", but node "n2-00" has its address now`)
		err = member("n2-old").Replicate(t.Context(), 1, &journaltest.Script{Acked: func(uint64) { t.Error("acknowledged") }})
		require.ErrorContains(t, err, "has its address now")
		require.False(t, errors.Is(err, journal.ErrDamaged), "the right node may come back")

		held, err := member(journalNode).Fence(t.Context(), 1, nil)
		require.NoError(t, err)
		require.Equal(t, journal.Held{Intact: true}, held)
		require.NoError(t, os.RemoveAll(o.Dir))
		held, err = member(journalNode).Fence(t.Context(), 1, nil)
		require.NoError(t, err)
		require.False(t, held.Intact)
		require.Contains(t, held.Damage, "the file is missing")
		require.ErrorIs(t, member(journalNode).Replicate(t.Context(), 1, &journaltest.Script{}), journal.ErrDamaged)
	})
}

// slowJournal takes a minute to read its journal, and tells of progress for a part of that time.
type slowJournal struct {
	journal.Member
	progress time.Duration
	healed   atomic.Bool // it tells of progress all the time
	calls    atomic.Int32
}

func (j *slowJournal) Fence(ctx context.Context, _ fragment.Epoch, progress journal.Progress) (journal.Held, error) {
	j.calls.Add(1)
	for began := time.Now(); time.Since(began) < time.Minute && ctx.Err() == nil; time.Sleep(time.Second) {
		if time.Since(began) < j.progress || j.healed.Load() {
			progress.Report()
		}
	}
	return journal.Held{Intact: true, Last: 7}, ctx.Err()
}

func TestFenceWaitsWhileAJournalMakesProgress(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		slow, stalling := &slowJournal{progress: time.Minute}, &slowJournal{progress: 20 * time.Second}
		members := map[string]journal.Member{
			"slow": serveJournals(t, slow)(journalNode), "stalling": serveJournals(t, stalling)(journalNode), "gone": journal.Absent(os.ErrClosed),
		}
		c := &journal.Cluster{Member: func(identity string) journal.Member { return members[identity] }}
		fence := func() (journal.Held, error) { return c.Recover(t.Context(), 1, []string{"slow", "stalling", "gone"}) }
		_, err := fence()
		require.ErrorContains(t, err, "1 intact journals and needs 2; member 2: no answer for 15s")

		stalling.healed.Store(true)
		held, err := fence()
		require.NoError(t, err)
		require.EqualValues(t, 7, held.Last)
		require.EqualValues(t, 1, slow.calls.Load(), "an intact journal is fetched once")

		c.Forget(func(fragment.Epoch) bool { return true })
		_, err = fence()
		require.NoError(t, err)
		require.EqualValues(t, 2, slow.calls.Load())
	})
}
