package node_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/streams"
)

// zonalBucket is a journal bucket whose zone can be lost.
type zonalBucket struct {
	mem   *blobtest.Mem
	lost  atomic.Bool  // its requests hang
	delay atomic.Int64 // added to each request, in nanoseconds
}

func newZonalBuckets(n int) (all []*zonalBucket) {
	for range n {
		all = append(all, &zonalBucket{mem: blobtest.NewMem()})
	}
	return all
}

// keys lists the objects below a prefix.
func (z *zonalBucket) keys(t *testing.T, prefix string) (keys []string) {
	for key, err := range z.mem.List(t.Context(), prefix, "") {
		require.NoError(t, err)
		keys = append(keys, key)
	}
	return keys
}

// connectZones is connect for an instance with journal buckets. Its kill cuts it off from those too.
func (b *statelessBucket) connectZones(zones []*zonalBucket) *instance {
	in := b.connect()
	b.config.JournalStores = nil
	for _, z := range zones {
		faults := blobtest.NewFaults(z.mem)
		faults.Hook(func(ctx context.Context, _ blobtest.Op) error {
			if err := retry.Sleep(ctx, 7*time.Millisecond+time.Duration(z.delay.Load())); err != nil {
				return err
			}
			if in.dead.Load() {
				return errKilled
			}
			if z.lost.Load() {
				<-ctx.Done()
			}
			return ctx.Err()
		})
		b.config.JournalStores = append(b.config.JournalStores, blobstore.New(faults, blobstore.Options{}))
	}
	return in
}

func (b *statelessBucket) startWithZones(zones ...*zonalBucket) *instance {
	b.t.Helper()
	in := b.connectZones(zones)
	require.NoError(b.t, b.open(in))
	return in
}

// journalWriter appends numbered entries to the journal log "fast".
type journalWriter struct {
	t       *testing.T
	writer  *wpd.Writer
	entries []string // the acknowledged ones
}

func (w *journalWriter) moveTo(in *instance) {
	log, err := in.Client().CreateOrOpen(w.t.Context(), "fast", wpd.LogConfig{Durability: wpd.DurabilityJournal})
	require.NoError(w.t, err)
	w.writer, err = log.Writer(w.t.Context())
	require.NoError(w.t, err)
}

// put appends n entries one at a time, and returns what the last acknowledgement rests on.
func (w *journalWriter) put(n int) (last wpd.Durability) {
	for range n {
		entry := fmt.Sprint("entry ", len(w.entries))
		ack, err := w.writer.AppendBatch(w.t.Context(), []wpd.Entry{{Data: []byte(entry)}})
		require.NoError(w.t, err)
		w.entries = append(w.entries, entry)
		last = ack.Durability
	}
	return last
}

func TestJournalBucketsSurviveKillAndLostZone(t *testing.T) {
	for _, c := range []struct{ members, lost int }{{1, 0}, {2, 0}, {2, 1}, {3, 0}, {3, 1}} {
		t.Run(fmt.Sprintf("%d members, %d lost", c.members, c.lost), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				b := newStatelessBucket(t)
				zones := newZonalBuckets(c.members)
				old := b.startWithZones(zones...)
				w := &journalWriter{t: t}
				w.moveTo(old)
				w.put(400)
				require.Less(t, len(zones[0].keys(t, "slots/")), 300, "the slots of uploaded records are deleted")
				require.Equal(t, wpd.DurabilityJournal, w.put(1))
				log, err := old.Client().Log(t.Context(), "fast")
				require.NoError(t, err)
				info, err := log.Info(t.Context())
				require.NoError(t, err)
				require.NotZero(t, info.NotUploaded)
				old.kill()
				zones[0].lost.Store(c.lost > 0)

				in := b.startWithZones(zones...)
				require.Equal(t, w.entries, in.get(t, "fast"))
				w.moveTo(in)
				want := wpd.DurabilityJournal
				if c.members == 2 && c.lost > 0 {
					want = wpd.DurabilityBucket
				}
				require.Equal(t, want, w.put(3))
				zones[0].lost.Store(false)
				time.Sleep(time.Minute)
				require.Equal(t, wpd.DurabilityJournal, w.put(3))
				require.Equal(t, w.entries, in.get(t, "fast"))
				require.NoError(t, in.Close())
				for _, z := range zones {
					require.Empty(t, z.keys(t, "open/"))
					left := slices.DeleteFunc(z.keys(t, "slots/"), func(key string) bool { return strings.HasSuffix(key, "/stop") })
					require.NotEmpty(t, left, "the fence of the killed instance stays")
					require.LessOrEqual(t, len(left), 2, "at most a fence for each chain")
				}
			})
		})
	}
}

func TestJournalBucketsFallBackAndReturn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		zones := newZonalBuckets(2)
		in := b.startWithZones(zones...)
		w := &journalWriter{t: t}
		w.moveTo(in)
		require.Equal(t, wpd.DurabilityJournal, w.put(500))
		zones[1].lost.Store(true)
		require.Equal(t, wpd.DurabilityBucket, w.put(2))
		status := in.Logs().JournalStatus()
		require.Equal(t, 1, status.Fallback)
		require.Contains(t, status.Reason, "store-2")
		zones[1].lost.Store(false)
		time.Sleep(time.Minute)
		require.Equal(t, wpd.DurabilityJournal, w.put(2))
		require.Equal(t, w.entries, in.get(t, "fast"))
		require.NoError(t, in.Close())
	})
}

func TestWrongJournalBucketsDoNotReplaceRunningInstance(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		zones := newZonalBuckets(3)
		running := b.startWithZones(zones...)
		w := &journalWriter{t: t}
		w.moveTo(running)
		w.put(1)
		foreign := newZonalBuckets(1)[0]
		require.NoError(t, newStatelessBucket(t).startWithZones(foreign).Close())
		fresh := newZonalBuckets(2)
		for _, c := range []struct {
			zones []*zonalBucket
			want  string
		}{
			{nil, "journal_buckets does not name store-1"},
			{[]*zonalBucket{zones[0], fresh[0], fresh[1]}, "it needs 2 of them, and 1 can be used"},
			{[]*zonalBucket{zones[0], zones[1], foreign}, "it belongs to cluster"},
			{[]*zonalBucket{zones[0], zones[1], zones[0]}, "the same bucket as store-1"},
			{[]*zonalBucket{zones[0], zones[1], {mem: b.mem}}, "needs a place of its own"},
		} {
			require.ErrorContains(t, b.open(b.connectZones(c.zones)), c.want)
			time.Sleep(5 * time.Second)
			require.Equal(t, wpd.DurabilityJournal, w.put(1), c.want)
		}
		require.Empty(t, fresh[0].keys(t, ""), "a refused start claims nothing")

		in := b.startWithZones(zones[2], fresh[0], zones[1])
		<-running.Done()
		_ = running.Close() // it is superseded
		w.moveTo(in)
		require.Equal(t, wpd.DurabilityJournal, w.put(1))
		require.Equal(t, w.entries, in.get(t, "fast"))
		require.NoError(t, in.Close())
	})
}

func TestBorrowedProducerOfJournalLogCanBeReturned(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		in := newStatelessBucket(t).startWithZones(newZonalBuckets(1)...)
		w := &journalWriter{t: t}
		w.moveTo(in)
		require.Equal(t, wpd.DurabilityJournal, w.put(1))
		log, err := in.Client().Log(t.Context(), "fast")
		require.NoError(t, err)
		opened, err := in.Logs().OpenProducer(t.Context(), api.OpenRequest{Log: log.ID(), Reuse: true})
		require.NoError(t, err)
		require.True(t, opened.Closable)
		require.True(t, opened.DeepPipeline)
		require.EqualValues(t, 2, opened.Tail)
		require.NoError(t, in.Close())
	})
}

func TestJournalBucketWithUnknownParameterIsRefused(t *testing.T) {
	_, err := node.Open(t.Context(), node.Config{Bucket: "mem://", JournalBuckets: []string{"s3://a?regoin=r&endpoint=http://127.0.0.1:1"}})
	require.ErrorIs(t, err, drivers.ErrURL)
	require.ErrorContains(t, err, "regoin")
}

func TestIdleChainLeavesAnEmptiedJournalBucket(t *testing.T) {
	for _, members := range []int{1, 3} {
		bubble.Test(t, func(t *testing.T) {
			b := newStatelessBucket(t)
			zones := newZonalBuckets(members)
			old := b.startWithZones(zones...)
			w := &journalWriter{t: t}
			w.moveTo(old)
			w.put(1)
			time.Sleep(25 * time.Minute) // until the chain gets no more records
			for _, key := range zones[0].keys(t, "") {
				require.NoError(t, zones[0].mem.Delete(t.Context(), key))
			}
			time.Sleep(11 * time.Minute)
			old.kill()
			zones[members-1].lost.Store(members > 1)

			in := b.startWithZones(zones...)
			require.Equal(t, w.entries, in.get(t, "fast"))
			require.NoError(t, in.Close())
		})
	}
}

func TestPlainPostIsAnsweredAfterAFallback(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		zones := newZonalBuckets(2)
		in := newStatelessBucket(t).startWithZones(zones...)
		defer func() { require.NoError(t, in.Close()) }()
		log, err := in.Client().CreateOrOpen(t.Context(), "fast", wpd.LogConfig{Durability: wpd.DurabilityJournal})
		require.NoError(t, err)
		var entries []string
		for i := range 100 {
			zones[0].lost.Store(i >= 80)
			entries = append(entries, fmt.Sprint("entry ", i))
			post := &streams.Post{Messages: [][]byte{[]byte(entries[i])}}
			result, err := node.Router(in.Node).Streams().Do(t.Context(), streams.Request{Log: log.ID(), Post: post})
			require.NoError(t, err)
			require.Equal(t, streams.Stored, result.Verdict)
			time.Sleep(50 * time.Millisecond)
		}
		require.Equal(t, 1, in.Logs().JournalStatus().Fallback)
		require.Equal(t, entries, in.get(t, "fast"))
	})
}
