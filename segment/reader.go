package segment

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"

	"golang.org/x/sync/singleflight"

	"github.com/wpd-io/wpd/blobstore/storecall"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment/checked"
)

// Reader locates and reads the slices of chains. It is safe for concurrent use. Its results are shared and must not be
// changed.
type Reader struct {
	store Store
	class class // of the slices that it caches
	*readerState
}

// readerState is what a Reader shares with its views.
type readerState struct {
	cache  *Cache
	disk   DiskCache          // nil: none
	flight singleflight.Group // one read serves all that wait for it
	wg     sync.WaitGroup     // reads in progress, including those whose callers have given up

	callers sync.WaitGroup  // that still wait for a read
	life    context.Context // ends the reads that only Close waits for
	end     context.CancelFunc

	mu     sync.Mutex
	closed bool
	busy   map[string]int // slices being read, by object
	wholes recentKeys     // fragments that were read whole
	spans  spansInFlight
}

// NewReader makes a reader that asks cache, then disk, and then the store. Either cache may be nil. The one in memory
// may be shared with writers.
func NewReader(store Store, cache *Cache, disk DiskCache) *Reader {
	if cache == nil {
		cache = NewCache(0)
	}
	life, end := context.WithCancel(context.Background())
	return &Reader{store: store, readerState: &readerState{cache: cache, disk: disk, life: life, end: end, busy: make(map[string]int)}}
}

// InFlow returns a view of r whose requests belong to a flow: see [storecall.Read.Flow]. It shares the caches and the
// requests in progress with r, and is closed with it.
func (r *Reader) InFlow(flow uint64) *Reader {
	if flow == 0 {
		return r
	}
	return &Reader{store: flowStore{r.store, flow}, readerState: r.readerState}
}

// Close waits for reads under way. It cancels those whose callers have all given up, because they would go on through
// an outage of the store. Later reads fail with ErrClosed.
func (r *Reader) Close() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.callers.Wait()
	r.end()
	r.wg.Wait()
}

// Shutdown is Close, but cancels all reads when ctx ends. Their callers get ErrClosed.
func (r *Reader) Shutdown(ctx context.Context) {
	defer context.AfterFunc(ctx, r.end)()
	r.Close()
}

// once runs f once for all concurrent callers with the same key. A caller whose ctx ends stops waiting, and the read
// continues for the others. f must not call once: Close would take it for a caller, and never cancel it.
func (r *Reader) once(ctx context.Context, key string, f func(ctx context.Context) (any, error)) (any, error) {
	r.mu.Lock()
	if r.closed {
		r.mu.Unlock()
		return nil, fmt.Errorf("read %s: %w", key, ErrClosed)
	}
	r.wg.Add(1) // here, not in the read's goroutine, or Close could miss it
	r.callers.Add(1)
	defer r.callers.Done()
	r.mu.Unlock()
	c := r.flight.DoChan(key, func() (any, error) {
		shared, cancel := context.WithCancel(context.WithoutCancel(ctx))
		defer cancel()
		defer context.AfterFunc(r.life, cancel)()
		return f(shared)
	})
	select {
	case x := <-c:
		r.wg.Done()
		if x.Err != nil && r.life.Err() != nil {
			return nil, fmt.Errorf("read %s: %w", key, ErrClosed)
		}
		return x.Val, x.Err
	case <-ctx.Done():
		go func() {
			<-c
			r.wg.Done()
		}()
		return nil, ctx.Err()
	}
}

// begin records that a slice of an object is being read, and returns how many other such reads are in progress.
func (r *Reader) begin(key string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.busy[key]++
	return r.busy[key] - 1
}

func (r *Reader) ended(key string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.busy[key]--; r.busy[key] == 0 {
		delete(r.busy, key)
	}
}

// Damage says that LSNs of a slice can't be read.
type Damage struct {
	From, To fragment.LSN
	Object   string
	Err      error // matches fragment.ErrCorrupt, fs.ErrNotExist, or a *LostError
}

// Slice is what could be read of a slice: its batches in order, and what is
// missing between them.
type Slice struct {
	Batches []fragment.Batch
	Damage  []Damage
}

// Slice reads the slice that an index row refers to. Damage is part of the result; an error means that the store did
// not answer.
func (r *Reader) Slice(ctx context.Context, e fragment.Epoch, k Stay, row fragment.Row) (Slice, error) {
	key := fragment.ChainKey(e, row.N)
	if row.Lost && !row.Job.IsZero() {
		key = fragment.CompactedIndexKeys(e, row.Job)[0]
		return lostRow(key, row, &fragment.CorruptError{Object: key, Reason: "both copies of this index are damaged or missing"}), nil
	}
	if row.Lost {
		return lostRow(key, row, &LostError{Object: key, Epoch: e, N: row.N}), nil
	}
	if !row.Job.IsZero() {
		return r.packSlice(ctx, e, k, row)
	}
	batches, near := r.cache.slice(e, row.N, k.Log)
	if fits(batches, k, row) {
		return Slice{Batches: batches}, nil
	}
	if batches, err := r.fromDisk(ctx, e, k, row); batches != nil || err != nil {
		return Slice{Batches: batches}, err
	}
	slice := fmt.Sprintf("%s/%d", key, k.Log)
	evicted := row.Length >= rangeBytesMin && r.wholes.has(key)
	if (!near || evicted) && row.Length < wholeBytesMin {
		v, err := r.once(ctx, slice, func(ctx context.Context) (any, error) {
			if b := r.cache.peek(e, row.N); b != nil && fits(b.slices[k.Log], k, row) { // cached in the meantime
				return Slice{Batches: b.slices[k.Log]}, nil
			}
			defer r.ended(key)
			if r.begin(key) > 0 && !evicted && r.cache.bytesMax >= fragment.FragmentBytes {
				return nil, errNear
			}
			return r.part(ctx, key, e, k, row)
		})
		if !errors.Is(err, errNear) {
			return r.result(v, err, key, k, row)
		}
	}
	// Another reader wants another slice of the fragment, or this slice is most of it. Read the whole fragment once,
	// for all of them.
	v, err := r.once(ctx, key, func(ctx context.Context) (any, error) { return r.whole(ctx, key, e, k, row, wholeLength(row)) })
	if errors.Is(err, errNotWhole) {
		v, err = r.once(ctx, slice, func(ctx context.Context) (any, error) { return r.part(ctx, key, e, k, row) })
	}
	return r.result(v, err, key, k, row)
}

// SliceIn is Slice for a row that Rows found in v. If the row is within a window of the
// end of an open chain, its fragment goes into the cache's protected share. That keeps it
// for the other tailing readers of a node that does not write the chain itself.
func (r *Reader) SliceIn(ctx context.Context, v View, k Stay, row fragment.Row) (Slice, error) {
	atTail := v.AtTail(row)
	s, err := r.Slice(ctx, v.Chain.Epoch, k, row)
	if atTail {
		r.cache.protect(keyOf(v.Chain.Epoch, row))
	}
	return s, err
}

// packSlice reads a slice of a pack by its range. A pack is never read whole: it is sorted by
// log, so its other slices are of no use to this reader.
func (r *Reader) packSlice(ctx context.Context, e fragment.Epoch, k Stay, row fragment.Row) (Slice, error) {
	if batches := r.cache.Row(e, k, row); batches != nil {
		return Slice{Batches: batches}, nil
	}
	if batches, err := r.fromDisk(ctx, e, k, row); batches != nil || err != nil {
		return Slice{Batches: batches}, err
	}
	key := row.Object().Key(e)
	v, err := r.once(ctx, fmt.Sprintf("%s@%d", key, row.Offset), func(ctx context.Context) (any, error) { return r.part(ctx, key, e, k, row) })
	return r.result(v, err, key, k, row)
}

// wholeBytesMin is the slice length, in bytes, from which the whole fragment is read instead. That adds few bytes, and
// stores serve whole objects faster than ranges, some by half.
const wholeBytesMin = fragment.FragmentBytes / 4 * 3

// rangeBytesMin is the length from which a slice is read by its range if its fragment was read
// whole a short time ago, and the cache has dropped it since. The readers of its logs are then
// further apart than the cache is large, and each would read the whole fragment again.
const rangeBytesMin = 64 << 10

var (
	errNear     = errors.New("another slice of the object is being read")
	errNotWhole = errors.New("the object can't be read whole; its slices may")
)

// lostRow is a slice of which nothing can be read.
func lostRow(key string, row fragment.Row, err error) Slice {
	return Slice{Damage: []Damage{{From: row.First, To: row.End(), Object: key, Err: err}}}
}

// result converts the outcome of a read to a Slice.
func (r *Reader) result(v any, err error, key string, k Stay, row fragment.Row) (Slice, error) {
	if errors.Is(err, fs.ErrNotExist) {
		return lostRow(key, row, errs.Object("read", key, err)), nil
	}
	if err != nil {
		return Slice{}, err // the store did not answer: that is no damage
	}
	switch x := v.(type) {
	case map[fragment.LogID][]fragment.Batch:
		b := x[k.Log]
		if !fits(b, k, row) {
			return lostRow(key, row, &fragment.CorruptError{Object: key, Reason: "the slice that the index names is not in it"}), nil
		}
		return Slice{Batches: b}, nil
	case Slice:
		return x, nil
	}
	return Slice{}, fmt.Errorf("read %s: %T", key, v)
}

// fits reports whether b, which was found through the object's own directory, is the slice that the index row refers
// to.
func fits(b []fragment.Batch, k Stay, row fragment.Row) bool {
	return row.Fits(b) && b[0].Attachment() == k.Attachment
}

// wholeLength returns how much to ask for to get the whole fragment of a row. The store's link expects a read of any
// size to find a small object, such as an index, and lets it pass the limit. So a fragment that is known to be large is
// asked for with a bound. If its directory exceeds that, its slices are read by their ranges.
func wholeLength(row fragment.Row) int64 {
	if row.Length < wholeBytesMin {
		return fragment.ObjectBytesMax
	}
	return min(int64(row.Length)+fragment.FragmentBytes/2, fragment.ObjectBytesMax)
}

// whole reads a whole fragment of at most so many bytes, and returns its slices.
func (r *Reader) whole(ctx context.Context, key string, e fragment.Epoch, k Stay, row fragment.Row, most int64) (map[fragment.LogID][]fragment.Batch, error) {
	if x := r.cache.peek(e, row.N); x != nil && x.whole { // cached in the meantime
		return x.slices, nil
	}
	a := fragment.NewArrival()
	b, _, err := read(ctx, r.store, storecall.Read{Key: key, Length: most, Seen: a.See})
	if err != nil {
		return nil, err
	}
	f, err := a.Decode(b)
	if err != nil || f.Head.Epoch != e || f.Head.N != row.N {
		return nil, errNotWhole
	}
	all := slicesOf(&f)
	r.cache.put(e, &f, classScan)
	r.wholes.add(key)
	if r.disk != nil && fits(all[k.Log], k, row) {
		r.disk.Put(key, b)
	}
	return all, nil
}

// part reads one slice by its range, and salvages what it can of a damaged one.
func (r *Reader) part(ctx context.Context, key string, e fragment.Epoch, k Stay, row fragment.Row) (Slice, error) {
	var b []byte
	batches, err := checked.Twice(func() (_ []fragment.Batch, err error) {
		a := &fragment.Arrival{}
		if b, err = readSlice(ctx, r.store, key, row, a); err != nil {
			return nil, err
		}
		return a.ReadRow(k.Log, k.Attachment, e, row, b)
	})
	if checked.VerdictOf(err) == checked.Damaged {
		return salvage(key, e, k, row, b), nil
	}
	if err != nil {
		return Slice{}, fragment.At(err, key, 0) // a newer slice is not lost: this program is too old for it
	}
	r.cache.putSlice(keyOf(e, row), k.Log, batches, cap(b), r.class) // cap, because bytes read past the slice stay in memory too
	if r.disk != nil {
		r.disk.Put(diskSliceKey(e, row), b)
	}
	return Slice{Batches: batches}, nil
}

// salvage finds the intact batches anywhere in a damaged slice. A batch's checksums prove that it belongs to this log,
// and its stamp gives its position.
func salvage(key string, e fragment.Epoch, k Stay, row fragment.Row, b []byte) Slice {
	var s Slice
	next, at := row.First, 0
	var why error
	for at < len(b) {
		batch, _, err := fragment.ReadBatch(b[at:], k.Log)
		if err == nil && batch.Epoch() == e && batch.Attachment() == k.Attachment && batch.From() >= next && batch.To() <= row.End() &&
			batch.Time() >= row.TimeMin && batch.Time() <= row.TimeMax {
			if batch.From() > next {
				s.Damage = append(s.Damage, Damage{next, batch.From(), key, cause(why, key, row)})
				why = nil
			}
			s.Batches = append(s.Batches, batch)
			next = batch.To()
			at += batch.Len()
			continue
		}
		if why == nil {
			why = fragment.At(err, key, int64(row.Offset)+int64(at))
		}
		at++
		if skip := fragment.FindBatch(b[at:]); skip < 0 {
			break
		} else {
			at += skip
		}
	}
	if next < row.End() {
		s.Damage = append(s.Damage, Damage{next, row.End(), key, cause(why, key, row)})
	}
	return s
}

func cause(why error, key string, row fragment.Row) error {
	if why != nil {
		return why
	}
	return &fragment.CorruptError{Object: key, Offset: int64(row.Offset), Reason: "batches are missing"}
}
