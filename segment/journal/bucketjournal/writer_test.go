package bucketjournal

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/segment/journal"
)

func TestIdleWriterKeepsOneSlotAndMakesNoRequests(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		p := r.start()
		w := p.write()
		w.put(1, 1, 2, 2)
		w.Uploaded(1)
		time.Sleep(time.Minute)
		require.Equal(t, []uint64{3, 4, 5}, r.slots(0))
		w.Uploaded(2)
		time.Sleep(time.Minute)
		require.Equal(t, []uint64{6}, r.slots(0))
		before := p.requests.Load()
		time.Sleep(sweepEvery / 2)
		require.Equal(t, before, p.requests.Load())
		held := r.start().fence()
		w.requireAnswer(held, 4)
		require.EqualValues(t, 2, held.Uploaded)
	})
}

func TestStuckSlotIsNeverSkipped(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		p := r.start()
		w := p.write()
		release := p.hold(createOf(2))
		w.put(1, 1, 1, 1)
		time.Sleep(time.Minute)
		w.requireCommitted(1)
		require.ErrorIs(t, w.Status()[0].Err, journal.ErrFailing)
		release()
		w.requireCommitted(4)
		require.NoError(t, w.Status()[0].Err)
		w.requireAnswer(r.start().fence(), 4)
	})
}

func TestSlotsAreAcknowledgedInOrder(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		const quick = 3 // slots, each of which widens the window
		p := r.start()
		w := p.write()
		release := p.hold(createOf(quick + 1))
		for range 3 * quick {
			w.send(1, fullBody)
		}
		time.Sleep(10 * time.Second)
		require.Equal(t, slices.Concat(slotRange(1, quick+1), slotRange(quick+2, 2*quick+2)), r.slots(0), "full batches fill the window")
		w.requireCommitted(quick)
		w.requireAnswer(r.start().fence(), quick)
		release()
		w.requireCommitted(quick)
		require.ErrorIs(t, w.Status()[0].Err, journal.ErrFenced)
	})
}

func TestMemberBehindASlowLinkDoesNotFail(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		const batches = 10
		p := r.start()
		w := p.write()
		began := time.Now()
		p.route(func(_ context.Context, q request) error {
			for n := range uint64(batches) { // one slot arrives each second
				if createOf(1+n)(q) && n >= batches/2 { // the quick ones have widened the window
					time.Sleep(time.Until(began.Add(time.Duration(1+n-batches/2) * time.Second)))
				}
			}
			return q.do()
		})
		for range batches {
			w.send(1, fullBody)
		}
		for range batches * 10 {
			time.Sleep(100 * time.Millisecond)
			require.NoError(t, w.Status()[0].Err)
		}
		time.Sleep(time.Second)
		w.requireCommitted(batches)
	})
}

// A member that seemed to lack records would count as stalled, and its chain would be replaced.
func TestZoneThatReturnsSkipsUploadedRecords(t *testing.T) {
	withRig(t, 3, func(t *testing.T, r *rig) {
		p := r.start()
		w := p.write()
		w.put(1)
		release := p.hold(func(q request) bool { return q.zone == 0 })
		w.put(1, 2, 3)
		w.requireCommitted(4)
		w.Uploaded(3)
		release()
		require.Equal(t, journal.MemberStatus{Connected: true, Held: 4}, w.Status()[0])
		w.put(4)
		require.Equal(t, []uint64{1, 2, 3}, r.slots(0), "it skips records, and no slot")
		w.requireAnswer(r.start().fence(), 5)
	})
}

func TestFailingMemberThatLacksNoRecordWarnsOnce(t *testing.T) {
	for name, match := range map[string]func(request) bool{
		"create": createOf(3),
		"delete": func(q request) bool { return q.op == "delete" },
		"stop":   func(q request) bool { return q.is("read", rigKeys.stopKey()) },
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, 1, func(t *testing.T, r *rig) {
				p := r.start()
				w := p.write()
				w.put(1, 2)
				p.route(func(_ context.Context, q request) error {
					if match(q) {
						return errInjected
					}
					return q.do()
				})
				for n := range uint64(2) {
					w.Uploaded(n + 1)
					time.Sleep(time.Minute)
				}
				require.ErrorIs(t, w.Status()[0].Err, journal.ErrFailing)
				require.ErrorIs(t, w.Status()[0].Err, errInjected)
				require.EqualValues(t, 1, p.warnings.Load())
				w.put(3)
				time.Sleep(time.Minute)
				w.requireCommitted(2)

				p.route(nil)
				time.Sleep(time.Minute)
				w.requireCommitted(3)
				require.NoError(t, w.Status()[0].Err)
				require.NotContains(t, r.slots(0), uint64(1))
			})
		})
	}
}

func TestFullJournalWaitsForUploads(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		w := r.start().write()
		fill := func(n uint64, slots int) {
			for range slots {
				w.send(n, nil)
				time.Sleep(time.Microsecond)
			}
		}
		fill(1, slotsMax+2)
		w.requireCommitted(slotsMax + 2) // the next fragment to be uploaded always gets room
		fill(2, 2)
		time.Sleep(time.Minute)
		w.requireCommitted(slotsMax + 2)
		require.ErrorIs(t, w.Status()[0].Err, journal.ErrFull)
		w.Uploaded(1)
		time.Sleep(time.Minute)
		w.requireCommitted(slotsMax + 4)
		require.Len(t, r.slots(0), 1)
	})
}

func TestBusyWriterDeletesStraySlots(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		w := r.start().write()
		w.put(1)
		stray, _ := r.zones[0].Object(rigKeys.key(1))
		w.Uploaded(1)
		w.put(2)
		time.Sleep(time.Second)
		require.Equal(t, []uint64{2}, r.slots(0))
		r.zones[0].Put(rigKeys.key(1), stray)
		time.Sleep(strayCheckEvery)
		w.put(2)
		time.Sleep(time.Second)
		require.Equal(t, []uint64{2, 3}, r.slots(0))
	})
}

func TestLargestBatches(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		p := r.start()
		release := p.hold(anyRequest)
		w := p.write()
		largest := make([]byte, blobstore.ObjectBytesMax-headerBytes-journal.PrefixBytes-len("record 2"))
		w.put(1)
		w.send(1, largest)
		release()
		w.requireCommitted(2)
		require.Equal(t, []uint64{1, 2}, r.slots(0), "the batch is split")

		w.send(2, make([]byte, len(largest)+1))
		time.Sleep(time.Second)
		require.ErrorIs(t, w.Status()[0].Err, journal.ErrDamaged)
		require.ErrorIs(t, w.Status()[0].Err, blobstore.ErrTooLarge)
		w.requireAnswer(r.start().fence(), 2)
	})
}

func TestWriterDeletesNothingAfterStop(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		p := r.start()
		p.route(func(_ context.Context, q request) error {
			if q.is("read", rigKeys.stopKey()) {
				time.Sleep(time.Second) // a delete that does not wait for the answer has time to land
			}
			return q.do()
		})
		w := p.write()
		w.put(1, 1)
		r.zones[0].Put(rigKeys.stopKey(), []byte("stop"))
		w.Uploaded(1)
		w.put(2)
		time.Sleep(time.Minute)
		require.Equal(t, []uint64{1, 2, 3}, r.slots(0))
		require.ErrorIs(t, w.Status()[0].Err, journal.ErrFenced)
	})
}

func TestWriterChoosesWhatToDeleteBeforeItReadsStop(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		p := r.start()
		var once sync.Once
		var delayed atomic.Bool
		p.route(func(_ context.Context, q request) error {
			err := q.do()
			if q.is("read", rigKeys.stopKey()) {
				once.Do(func() { time.Sleep(2 * time.Second) })
				delayed.Store(true)
			}
			return err
		})
		w := p.write()
		w.put(1, 1)
		time.Sleep(time.Second)
		r.zones[0].Put(rigKeys.stopKey(), []byte("stop"))
		w.Uploaded(1)
		w.put(2)
		require.False(t, delayed.Load(), "the reply that stop is absent is still on its way")
		time.Sleep(time.Minute)
		require.True(t, delayed.Load())
		require.Equal(t, []uint64{1, 2, 3}, r.slots(0))
	})
}

func TestWriterEndsInAnEmptiedBucket(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		p := r.start()
		w := p.write()
		w.put(1)
		time.Sleep(identityCheckEvery)
		r.lose(0, "")
		w.put(1)
		time.Sleep(time.Second)
		require.ErrorIs(t, w.Status()[0].Err, journal.ErrDamaged)

		p.Failed(r.members[0].ID, w.Status()[0].Err)
		time.Sleep(time.Second)
		require.NoError(t, p.Status()[0].Err)
		require.NotEqual(t, r.members[0].ID, p.Status()[0].ID, "it is a new member")
		p.seal()
		require.Empty(t, r.slots(0), "the slots without a marker are swept too")
	})
}
