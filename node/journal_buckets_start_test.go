package node_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/segment/journal/bucketjournal"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func loseSlots(t *testing.T, zones ...*zonalBucket) {
	for _, z := range zones {
		keys := z.keys(t, "slots/")
		require.NotEmpty(t, keys)
		for _, key := range keys {
			z.mem.Lose(key)
		}
	}
}

// startHeld begins a start, and returns when it is about to make a request of a kind below slots/.
// finish lets it go on, and returns its result.
func (b *statelessBucket) startHeld(zones []*zonalBucket, kind blobtest.Kind) (in *instance, finish func() error) {
	in = b.connect()
	b.config.JournalStores = nil
	held := make(chan struct{})
	released := make(chan struct{})
	arrive := sync.OnceFunc(func() { close(held) })
	for _, z := range zones {
		faults := blobtest.NewFaults(z.mem)
		faults.Hook(func(ctx context.Context, op blobtest.Op) error {
			if op.Kind == kind && strings.HasPrefix(op.Key, "slots/") {
				arrive()
				select {
				case <-released:
				case <-ctx.Done():
				}
			}
			return ctx.Err()
		})
		b.config.JournalStores = append(b.config.JournalStores, blobstore.New(faults, blobstore.Options{}))
	}
	result := make(chan error)
	go func() { result <- b.open(in) }()
	<-held
	return in, func() error {
		close(released)
		return <-result
	}
}

// withJournaledEntries runs a test beside an instance whose last entries are only in its three journal buckets.
func withJournaledEntries(t *testing.T, test func(t *testing.T, b *statelessBucket, zones []*zonalBucket, old *instance, w *journalWriter)) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		b.config.Log.UploadInterval = 10 * time.Minute
		zones := newZonalBuckets(3)
		old := b.startWithZones(zones...)
		w := &journalWriter{t: t}
		w.moveTo(old)
		require.Equal(t, wpd.DurabilityJournal, w.put(6))
		test(t, b, zones, old, w)
	})
}

func TestDamagedJournalBucketsDoNotReplaceRunningInstance(t *testing.T) {
	withJournaledEntries(t, func(t *testing.T, b *statelessBucket, zones []*zonalBucket, old *instance, w *journalWriter) {
		loseSlots(t, zones[:2]...)
		err := b.open(b.connectZones(zones))
		require.ErrorAs(t, err, new(*bucketjournal.MissingError))
		require.ErrorContains(t, err, "has not replaced a running instance")
		require.Empty(t, b.mem.Keys(metalog.StopPrefix))
		time.Sleep(5 * time.Second)
		require.Equal(t, wpd.DurabilityJournal, w.put(1))
		require.NoError(t, old.Close())

		in := b.startWithZones(zones...)
		require.Equal(t, w.entries, in.get(t, "fast"))
		require.NoError(t, in.Close())
	})
}

func TestStartSucceedsIfChainIsSweptBeforeItsLook(t *testing.T) {
	withJournaledEntries(t, func(t *testing.T, b *statelessBucket, zones []*zonalBucket, old *instance, w *journalWriter) {
		in, finish := b.startHeld(zones, blobtest.List)
		require.NoError(t, old.Close())
		for _, z := range zones {
			require.Empty(t, z.keys(t, "slots/"))
		}
		require.NoError(t, finish())
		require.Empty(t, b.mem.Keys(metalog.StopPrefix))
		require.Equal(t, w.entries, in.get(t, "fast"))
		require.NoError(t, in.Close())
	})
}

func TestStartFailsIfJournalsAreLostAfterItsTakeover(t *testing.T) {
	withJournaledEntries(t, func(t *testing.T, b *statelessBucket, zones []*zonalBucket, old *instance, _ *journalWriter) {
		old.kill()
		_, finish := b.startHeld(zones, blobtest.Create)
		loseSlots(t, zones[:2]...)
		err := finish()
		require.ErrorAs(t, err, new(*bucketjournal.MissingError))
		require.ErrorContains(t, err, "it needs 2 of them, and 1 can be used")
		require.NotContains(t, err.Error(), "has not replaced")
		require.NotContains(t, err.Error(), "accept-loss")
	})
}

func TestStartWhoseSuccessorHasSweptTheChainIsSuperseded(t *testing.T) {
	withJournaledEntries(t, func(t *testing.T, b *statelessBucket, zones []*zonalBucket, old *instance, w *journalWriter) {
		old.kill()
		_, finish := b.startHeld(zones, blobtest.Create)
		time.Sleep(2 * time.Second) // it has nothing left to propose
		in := b.startWithZones(zones...)
		time.Sleep(time.Second)
		err := finish()
		require.ErrorIs(t, err, node.ErrSuperseded)
		require.NotErrorAs(t, err, new(*bucketjournal.MissingError))
		require.Equal(t, w.entries, in.get(t, "fast"))
		require.NoError(t, in.Close())
	})
}

func TestStartAfterOutageReadsEachSlotOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		zones := newZonalBuckets(3)
		old := b.startWithZones(zones...)
		w := &journalWriter{t: t}
		w.moveTo(old)
		w.put(1)
		resume := old.pause()
		require.Equal(t, wpd.DurabilityJournal, w.put(600))
		old.dead.Store(true)
		resume()
		old.kill()
		slots := len(zones[0].keys(t, "slots/"))
		require.Greater(t, slots, 500)

		in := b.startWithZones(zones...)
		require.Equal(t, w.entries, in.get(t, "fast"))
		time.Sleep(10 * time.Second)
		require.Less(t, len(zones[0].keys(t, "slots/")), 10, "the old chain is swept")
		require.NoError(t, in.Close())
		for _, store := range b.config.JournalStores {
			require.Less(t, int(store.Requests().Read), slots+40)
		}
	})
}
