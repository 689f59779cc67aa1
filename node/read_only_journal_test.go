package node_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// journalReader is a read-only instance that may read journal buckets.
type journalReader struct {
	*instance
	zoneRequests atomic.Int64
	zoneFaults   []*blobtest.Faults
}

func (b *statelessBucket) openJournalReader(zones ...*zonalBucket) (_ *journalReader, err error) {
	r := &journalReader{}
	var c node.Config
	for _, z := range zones {
		faults := blobtest.NewFaults(z.mem)
		faults.Hook(func(ctx context.Context, op blobtest.Op) error {
			assert.NotContains(b.t, []any{blobtest.Create, blobtest.Delete}, op.Kind, op.Key)
			r.zoneRequests.Add(1)
			if z.lost.Load() {
				<-ctx.Done()
			}
			return retry.Sleep(ctx, 7*time.Millisecond)
		})
		r.zoneFaults = append(r.zoneFaults, faults)
		c.JournalStores = append(c.JournalStores, blobstore.New(faults, blobstore.Options{}))
	}
	r.instance, err = b.openReader(c)
	return r, err
}

// journalRig is a stateless node with journal buckets that writes the log "fast", and a read-only instance.
type journalRig struct {
	*journalWriter
	bucket *statelessBucket
	zones  []*zonalBucket
	in     *instance
	reader *journalReader
}

func withJournalReader(t *testing.T, members int, test func(*testing.T, *journalRig)) {
	bubble.Test(t, func(t *testing.T) {
		r := &journalRig{journalWriter: &journalWriter{t: t}, bucket: newStatelessBucket(t), zones: newZonalBuckets(members)}
		r.startWriter()
		require.Equal(t, wpd.DurabilityJournal, r.put(1))
		var err error
		r.reader, err = r.bucket.openJournalReader(r.zones...)
		require.NoError(t, err)
		test(t, r)
	})
}

func (r *journalRig) startWriter() {
	r.in = r.bucket.startWithZones(r.zones...)
	r.t.Cleanup(r.in.kill)
	r.moveTo(r.in)
}

// tail asks once, where a client would retry.
func (r *journalRig) tail(level api.Level) (wpd.LSN, error) {
	id, err := r.reader.Logs().Lookup(r.t.Context(), "fast")
	require.NoError(r.t, err)
	tail, _, err := r.reader.Logs().Tail(r.t.Context(), id, level)
	return tail, err
}

func (r *journalRig) requireCurrent() {
	r.t.Helper()
	tail, err := r.tail(api.Level{Linearizable: true})
	require.NoError(r.t, err)
	require.EqualValues(r.t, len(r.entries)+1, tail)
	require.Equal(r.t, r.entries, r.reader.get(r.t, "fast"))
}

// putAndRead reads after each of some acknowledgements.
func (r *journalRig) putAndRead(want wpd.Durability) {
	r.t.Helper()
	for range 3 {
		require.Equal(r.t, want, r.put(2))
		r.requireCurrent()
	}
}

// strand has entries acknowledged that the writer cannot upload until resume is called.
func (r *journalRig) strand() (resume func()) {
	rule := r.in.faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: "chains/", Hang: true})
	require.Equal(r.t, wpd.DurabilityJournal, r.put(2))
	return func() {
		rule.Remove()
		rule.Release()
	}
}

func (r *journalRig) requireUnavailable(reason string) {
	r.t.Helper()
	time.Sleep(2 * time.Second) // beyond the lag of a plain call
	for _, level := range []api.Level{{Linearizable: true}, {}, {MaxLag: time.Second}} {
		_, err := r.tail(level)
		require.ErrorIs(r.t, err, wpd.ErrUnavailable)
		require.ErrorContains(r.t, err, reason)
		require.Equal(r.t, level.MaxLag != 0, errs.Has[*api.LagError](err))
	}
}

func TestReadOnlySeesJournaledEntries(t *testing.T) {
	for members := 1; members <= 3; members++ {
		t.Run(fmt.Sprint(members, " members"), func(t *testing.T) {
			withJournalReader(t, members, func(t *testing.T, r *journalRig) {
				r.putAndRead(wpd.DurabilityJournal)

				resume := r.strand()
				r.requireUnavailable("is not in the bucket yet")
				followLog(t, r.reader.Client(), "fast").expect(t, r.entries[:len(r.entries)-2]...)
				resume()
				r.requireCurrent()

				r.put(2)
				r.in.kill()
				r.requireUnavailable("is not in the bucket yet")
				var waiting sync.WaitGroup
				want := r.entries
				waiting.Go(func() {
					tail, err := r.tail(api.Level{Linearizable: true})
					assert.NoError(t, err, "a call that waits gets what the seal has recovered")
					assert.EqualValues(t, len(want)+1, tail)
				})
				r.startWriter()
				waiting.Wait()
				r.putAndRead(wpd.DurabilityJournal)

				r.put(2)
				r.startWriter() // a take-over from a running instance
				r.requireCurrent()
				r.putAndRead(wpd.DurabilityJournal)

				time.Sleep(time.Minute) // only the last slot is left
				r.in.kill()
				r.requireCurrent()
			})
		})
	}
}

func TestReadOnlyJournalsInLostZones(t *testing.T) {
	withJournalReader(t, 3, func(t *testing.T, r *journalRig) {
		r.zones[0].lost.Store(true)
		r.putAndRead(wpd.DurabilityJournal)
		began := time.Now()
		r.requireCurrent()
		require.Less(t, time.Since(began), 3*time.Second, "no look at the journals waits for its timeout")

		r.zones[1].lost.Store(true)
		r.putAndRead(wpd.DurabilityBucket)

		r.zones[0].lost.Store(false)
		r.zones[1].lost.Store(false)
		time.Sleep(time.Minute)
		r.putAndRead(wpd.DurabilityJournal)

		r.in.kill()
		r.zones[0].lost.Store(true)
		r.zones[2].lost.Store(true)
		r.requireUnavailable("2 of its 3 journal buckets must answer")
	})
}

// A slot that is deleted after the listing gives no bound, so only a later walk finds its entries.
func TestReadOnlyListsJournalSlotThatIsDeleted(t *testing.T) {
	withJournalReader(t, 1, func(t *testing.T, r *journalRig) {
		r.requireCurrent()
		id, err := r.reader.Logs().Lookup(t.Context(), "fast")
		require.NoError(t, err)
		r.put(1)
		slots := r.zones[0].keys(t, "slots/")
		highest := slots[len(slots)-1]
		header := r.reader.zoneFaults[0].Add(blobtest.Fault{Prefix: highest, Hang: true})
		chains := r.reader.faults.Add(blobtest.Fault{Prefix: "chains/", Hang: true})
		var reading sync.WaitGroup
		reading.Go(func() {
			tail, _, err := r.reader.Logs().Tail(t.Context(), id, api.Level{Linearizable: true})
			assert.NoError(t, err)
			assert.GreaterOrEqual(t, tail, wpd.LSN(3))
		})
		require.NoError(t, header.Wait(t.Context(), 1))
		for slices.Contains(r.zones[0].keys(t, "slots/"), highest) {
			r.put(1)
		}
		header.Remove()
		header.Release()
		time.Sleep(time.Second)
		chains.Remove()
		chains.Release()
		reading.Wait()
	})
}

// With one good member of three, any answer could be stale.
func TestReadOnlyDoesNotCountBrokenJournals(t *testing.T) {
	remove := func(prefix string) func(*testing.T, *zonalBucket) {
		return func(t *testing.T, z *zonalBucket) {
			for _, key := range z.keys(t, prefix) {
				require.NoError(t, z.mem.Delete(t.Context(), key))
			}
		}
	}
	add := func(name string) func(*testing.T, *zonalBucket) {
		return func(t *testing.T, z *zonalBucket) {
			slot := z.keys(t, "slots/")[0]
			require.NoError(t, z.mem.Create(t.Context(), slot[:len(slot)-16]+name, [][]byte{[]byte("x")}))
		}
	}
	for reason, harm := range map[string]func(*testing.T, *zonalBucket){
		"no record of the chain": remove("slots/"),
		"member.json":            remove("member.json"),
		"corrupt header":         add("00000000000000ff"),
		"being sealed":           add("stop"),
	} {
		t.Run(reason, func(t *testing.T) {
			withJournalReader(t, 3, func(t *testing.T, r *journalRig) {
				time.Sleep(time.Minute)
				r.in.kill()
				harm(t, r.zones[0])
				r.requireCurrent()
				harm(t, r.zones[1])
				r.requireUnavailable(reason)
			})
		})
	}
}

func TestReadOnlyWithoutJournalBuckets(t *testing.T) {
	withJournalReader(t, 3, func(t *testing.T, r *journalRig) {
		ctx := t.Context()
		r.in.put(t, "slow", "a")
		reader := r.bucket.reader(node.Config{})
		require.Equal(t, []string{"a"}, reader.get(t, "slow"))
		log := openLog(t, reader.Client(), "fast")
		read := func(from wpd.Position, opts ...wpd.ReadOption) (entries []string, _ error) {
			for e, err := range log.Read(ctx, from, opts...) {
				if err != nil {
					return entries, err
				}
				entries = append(entries, string(e.Data))
			}
			return entries, nil
		}
		refused := func(_ any, err error) {
			t.Helper()
			require.ErrorIs(t, err, wpd.ErrReadOnly)
			require.ErrorContains(t, err, "journal_buckets")
		}
		follower := followLog(t, reader.Client(), "fast")
		r.put(2)
		refused(log.Tail(ctx))
		refused(log.Tail(ctx, wpd.Linearizable()))
		refused(log.Tail(ctx, wpd.MaxLag(time.Hour)))
		refused(log.Info(ctx))
		refused(reader.Client().Service().List(ctx, logservice.Listing{AllowStale: true}))
		refused(read(wpd.Earliest))
		refused(read(wpd.Earliest, wpd.Follow(), wpd.MaxLag(time.Hour)))
		refused(read(wpd.Last(1), wpd.Limit(1)))
		refused(read(wpd.At(time.Now()), wpd.Follow()))
		refused(read(wpd.From(100), wpd.Follow()))
		follower.expect(t, r.entries...)

		for _, from := range []wpd.Position{wpd.Earliest, wpd.From(1), wpd.At(time.Unix(1, 0))} {
			got, err := read(from, wpd.Limit(3))
			require.NoError(t, err)
			require.Equal(t, r.entries, got)
		}
		got, err := read(wpd.Last(1), wpd.Follow(), wpd.Limit(1))
		require.NoError(t, err)
		require.Equal(t, r.entries[2:], got)

		r.put(2)
		got, err = read(wpd.From(5), wpd.Follow(), wpd.Limit(1))
		require.NoError(t, err)
		require.Equal(t, r.entries[4:], got)
		r.put(1)
		tail, err := log.Tail(ctx, wpd.AtLeast(6))
		require.NoError(t, err)
		require.EqualValues(t, 7, tail)
		require.NoError(t, log.WaitUploaded(ctx, 6))

		r.put(1)
		require.NoError(t, r.in.Close())
		require.Equal(t, r.entries, reader.get(t, "fast"), "a sealed chain needs no journals")
	})
}

func TestReadOnlyRefusesWrongJournalBuckets(t *testing.T) {
	withJournalReader(t, 3, func(t *testing.T, r *journalRig) {
		foreign := newZonalBuckets(1)[0]
		require.NoError(t, newStatelessBucket(t).startWithZones(foreign).Close())
		_, err := r.bucket.openJournalReader(r.zones[0], r.zones[1], foreign)
		require.ErrorContains(t, err, "it belongs to cluster")
		_, err = r.bucket.openJournalReader(r.zones[0], r.zones[0])
		require.ErrorContains(t, err, "the same bucket as store-1")

		empty := newZonalBuckets(1)[0]
		r.reader, err = r.bucket.openJournalReader(r.zones[0], empty)
		require.NoError(t, err)
		r.requireUnavailable("journal_buckets does not name store-3")
		require.Empty(t, empty.keys(t, ""))
	})
}

func TestReadOnlyCostOfJournals(t *testing.T) {
	withJournalReader(t, 3, func(t *testing.T, r *journalRig) {
		ctx := t.Context()
		followLog(t, r.reader.Client(), "fast").expect(t, r.entries...)
		before := r.reader.zoneRequests.Load()
		time.Sleep(time.Minute)
		require.Equal(t, before, r.reader.zoneRequests.Load(), "a follower needs no journals")

		var wg sync.WaitGroup
		for i := range 100 {
			wg.Go(func() {
				log, err := r.in.Client().Create(ctx, fmt.Sprint("log-", i), wpd.LogConfig{Durability: wpd.DurabilityJournal})
				if assert.NoError(t, err) {
					w, err := log.Writer(ctx)
					assert.NoError(t, err)
					_, err = w.Append(ctx, []byte("x"))
					assert.NoError(t, err)
				}
			})
		}
		wg.Wait()
		var stop atomic.Bool
		wg.Go(func() {
			for !stop.Load() {
				r.put(1)
				time.Sleep(50 * time.Millisecond)
			}
		})
		defer wg.Wait()
		defer stop.Store(true)

		all, _, err := r.reader.Logs().List(ctx, logservice.Listing{Prefix: "log-", AllowStale: true})
		require.NoError(t, err)
		require.Len(t, all, 100)
		for _, info := range all {
			require.EqualValues(t, 2, info.Tail)
		}
		const look = 3 * 3
		require.LessOrEqual(t, r.reader.zoneRequests.Load()-before, int64(2*look), "the logs share their looks")

		log := openLog(t, r.reader.Client(), "fast")
		for _, opts := range [][]wpd.ReadOption{nil, {wpd.MaxLag(100 * time.Millisecond)}, {wpd.Linearizable()}} {
			began := time.Now()
			for _, err := range log.Read(ctx, wpd.Earliest, opts...) {
				require.NoError(t, err)
				require.Less(t, time.Since(began), 10*time.Second, "a read of a busy log ends")
			}
		}
	})
}
