package drivers_test

import (
	"runtime"
	"testing"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/fairqueue"
	"github.com/wpd-io/wpd/segment"
)

// flusher sends full fragments to a store: each is made of the same batches, as
// somebody may have appended them.
type flusher struct {
	w       *segment.Writer
	epoch   fragment.Epoch
	batches [fragment.FragmentBytes/fragment.BatchBytesTarget - 1]fragment.Batch
	next    fragment.LSN
}

func newFlusher(t testing.TB, b *blobstore.Bucket) *flusher {
	f := &flusher{epoch: 1, next: 1}
	var err error
	// The interval keeps it from sending less than a full fragment.
	f.w, err = segment.Create(t.Context(), b, segment.Chain{Epoch: f.epoch, Window: 1}, segment.Options{FlushInterval: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := f.w.Close(t.Context()); err != nil && t.Context().Err() == nil {
			t.Error(err)
		}
	})
	for i := range f.batches {
		var batch fragment.BatchBuilder
		for range 16 {
			if err := batch.Add(nil, make([]byte, fragment.BatchBytesTarget/16)); err != nil {
				t.Fatal(err)
			}
		}
		f.batches[i] = batch.Finish(fragment.BatchMeta{Producer: 1, ProducerEpoch: 1, FirstSeq: 1, LowestSeq: 1})
	}
	return f
}

type nobody struct{}

func (nobody) Settled(error) {}

// flush makes a fragment, and waits until it is there. It returns the bytes of its
// batches.
func (f *flusher) flush(t testing.TB) (bytes int) {
	for _, b := range f.batches {
		if err := f.w.Reserve(t.Context(), fairqueue.Flow{}, b.Len()); err != nil {
			t.Fatal(err)
		}
		b.Stamp(fragment.Stamp{Log: 1, Attachment: 1, Epoch: f.epoch, From: f.next})
		f.next = b.To()
		if _, err := f.w.Append(segment.Write{State: fragment.LogState{Log: 1, Attachment: b.Attachment()}, Batches: []fragment.Batch{b}, Done: nobody{}}); err != nil {
			t.Fatal(err)
		}
		bytes += b.Len()
	}
	if err := f.w.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	return bytes
}

// TestFlushCopiesNothing: from its batches to the store, a full fragment allocates
// little; and it is one request.
func TestFlushCopiesNothing(t *testing.T) {
	forSinks(t, func(t *testing.T, s *sink) {
		s.forget = true
		f := newFlusher(t, s.open(t, blobstore.Options{}))
		f.flush(t)
		s.requests()
		const fragments = 8
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for range fragments {
			f.flush(t)
		}
		runtime.ReadMemStats(&after)
		n := (after.TotalAlloc - before.TotalAlloc) / fragments
		t.Logf("%d bytes allocated for a fragment", n)
		if n > 1<<20 {
			t.Errorf("%d bytes allocated for a fragment, want at most 1 MiB", n)
		}
		if got := s.requests(); len(got) != fragments {
			t.Errorf("requests %q, want one for each of %d fragments", got, fragments)
		}
	})
}

// BenchmarkFlush is what a full fragment costs between its batches and the store,
// and what the sink adds.
func BenchmarkFlush(b *testing.B) {
	for _, kind := range sinkKinds {
		b.Run(kind, func(b *testing.B) {
			s := newSink(b, kind)
			s.forget = true
			f := newFlusher(b, s.open(b, blobstore.Options{}))
			b.ReportAllocs()
			for b.Loop() {
				b.SetBytes(int64(f.flush(b)))
			}
		})
	}
}
