package segment

import (
	"context"
	"slices"
	"sync"

	"github.com/wpd-io/wpd/fragment"
)

// smallFragmentBytes is up to which size ScanSlices reads a fragment whole.
const smallFragmentBytes = 64 << 10

// ScanSlices is ReadSlices for a caller that goes through many logs of a chain, one after the other.
//
// The caller needs the slices of a pack again only if it is interrupted. So they stay in memory, but take at most a sixth
// of the cache from other entries. Slices that an earlier call is still fetching cost no second request.
//
// wide says that the caller reads most logs. It then comes back to a fragment for many of them, so a small one is read whole
// into the cache. No row tells a fragment's size, so that is tried whenever the slices lie near its start. And the small slices
// of packs do not replace what the disk cache holds.
func (r *Reader) ScanSlices(ctx context.Context, e fragment.Epoch, reads []*SliceRead, wide bool) {
	inPack := !reads[0].Row.Job.IsZero()
	if inPack {
		r = &Reader{store: r.store, class: classPass, readerState: r.readerState}
	}
	if reads = r.readCached(ctx, e, reads); len(reads) == 0 {
		return
	}
	first := reads[0]
	key := first.Row.Object().Key(e)
	from, to := spanOf(reads)
	switch {
	case inPack:
		for _, x := range reads {
			x.skipsDisk = wide
		}
		defer r.spans.begin(ctx, key, from, to)()
	case wide && to <= smallFragmentBytes && r.cache.bytesMax >= fragment.FragmentBytes && !r.wholes.has(key):
		_, _ = r.once(ctx, "small "+key, func(ctx context.Context) (any, error) { // after a failure, the slices are read by range
			return r.whole(ctx, key, e, first.Stay, first.Row, smallFragmentBytes)
		})
	}
	r.ReadSlices(ctx, e, reads)
}

// spansInFlight are the ranges of packs that scans are fetching. The zero value is ready.
type spansInFlight struct {
	mu     sync.Mutex
	byPack map[string][]*packSpan
}

type packSpan struct {
	from, to int64
	done     chan struct{} // closed once its slices are in the cache, or have failed
}

// begin waits for the spans that overlap [from, to), or for the end of ctx, and then adds that span until end is called.
// A caller that waits is not waited for, so many scans of one range do not form a queue.
func (s *spansInFlight) begin(ctx context.Context, pack string, from, to int64) (end func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var earlier []*packSpan
	for _, x := range s.byPack[pack] {
		if x.from < to && from < x.to {
			earlier = append(earlier, x)
		}
	}
	for _, x := range earlier {
		s.mu.Unlock()
		select {
		case <-x.done:
		case <-ctx.Done():
		}
		s.mu.Lock()
	}
	if s.byPack == nil {
		s.byPack = make(map[string][]*packSpan)
	}
	own := &packSpan{from: from, to: to, done: make(chan struct{})}
	s.byPack[pack] = append(s.byPack[pack], own)
	return func() { s.end(pack, own) }
}

func (s *spansInFlight) end(pack string, own *packSpan) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.byPack[pack] = slices.DeleteFunc(s.byPack[pack], func(x *packSpan) bool { return x == own })
	if len(s.byPack[pack]) == 0 {
		delete(s.byPack, pack)
	}
	close(own.done)
}
