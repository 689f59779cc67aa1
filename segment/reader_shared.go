package segment

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
)

// SliceRead is one slice that Reader.ReadSlices is to read, and the result.
type SliceRead struct {
	Stay Stay
	Row  fragment.Row
	// MayShare allows the slice to stay in the buffer of the request, which it then keeps in memory.
	MayShare bool

	// As Reader.Slice returns them.
	Slice Slice
	Err   error
	// SharedBytes is the size of that buffer, or 0 if the slice is not in it. One call has at most one such buffer.
	SharedBytes int64

	skipsDisk bool // see ScanSlices
}

// popularAfter is the number of range requests for different slices of a cached fragment after
// which the next request reads it whole. Logs that are read one after another then find it in the cache.
const popularAfter = 4

// ReadsWhole reports whether ReadSlices would read the whole object of row, if asked for slices
// that span so many bytes.
func (r *Reader) ReadsWhole(e fragment.Epoch, row fragment.Row, span int64) bool {
	if !row.Job.IsZero() {
		return false
	}
	if span >= wholeBytesMin {
		return true
	}
	// A fragment that the cache has dropped a short time ago would be dropped again before it is used.
	x := r.cache.peek(e, row.N)
	return x != nil && x.ranges >= popularAfter && r.cache.bytesMax >= 2*fragment.FragmentBytes && !r.wholes.has(fragment.ChainKey(e, row.N))
}

// ReadSlices reads slices of one object of chain e. Those that no cache has cost one request
// together, which also covers the bytes between them. The rows must be sorted by offset, and none may be lost.
//
// Unlike the result of Slice, each slice keeps little more than its own length in memory, unless it has SharedBytes.
func (r *Reader) ReadSlices(ctx context.Context, e fragment.Epoch, reads []*SliceRead) {
	if reads = r.readCached(ctx, e, reads); len(reads) == 0 {
		return
	}
	first := reads[0]
	key := first.Row.Object().Key(e)
	from, to := spanOf(reads)
	if r.ReadsWhole(e, first.Row, to-from) {
		v, err := r.once(ctx, key, func(ctx context.Context) (any, error) {
			return r.whole(ctx, key, e, first.Stay, first.Row, wholeLength(first.Row))
		})
		if !errors.Is(err, errNotWhole) {
			all, _ := v.(map[fragment.LogID][]fragment.Batch)
			size := sliceBytes(all)
			share := worthSharing(reads, size)
			for _, x := range reads {
				x.Slice, x.Err = r.result(v, err, key, x.Stay, x.Row)
				x.shareOrDetach(share, size)
			}
			return
		}
	}
	if len(reads) > 1 {
		reads = r.readSpan(ctx, key, e, reads)
	}
	for _, x := range reads {
		v, err := r.once(ctx, fmt.Sprintf("%s@%d", key, x.Row.Offset), func(ctx context.Context) (any, error) { return r.part(ctx, key, e, x.Stay, x.Row) })
		x.Slice, x.Err = r.result(v, err, key, x.Stay, x.Row)
	}
}

func spanOf(reads []*SliceRead) (from, to int64) {
	last := reads[len(reads)-1].Row
	return int64(reads[0].Row.Offset), int64(last.Offset) + int64(last.Length)
}

// readCached serves reads from the caches in memory and on disk, and returns the others.
func (r *Reader) readCached(ctx context.Context, e fragment.Epoch, reads []*SliceRead) (missing []*SliceRead) {
	var onDisk map[fragment.LogID][]fragment.Batch // the last entry that was loaded, which may be the whole fragment
	var size int64
	for _, x := range reads {
		if c := r.cache.touch(keyOf(e, x.Row)); c != nil && fits(c.slices[x.Stay.Log], x.Stay, x.Row) {
			x.Slice.Batches = c.slices[x.Stay.Log]
			if c.whole || c.shared {
				x.Slice.Batches = detach(x, x.Slice.Batches, c.bytes)
			}
			continue
		}
		if !fits(onDisk[x.Stay.Log], x.Stay, x.Row) {
			onDisk, x.Err = r.diskSlices(ctx, e, x.Stay, x.Row)
			size = sliceBytes(onDisk)
		}
		if batches := onDisk[x.Stay.Log]; fits(batches, x.Stay, x.Row) {
			x.Slice.Batches = detach(x, batches, size)
		} else if x.Err == nil {
			missing = append(missing, x)
		}
	}
	return missing
}

// readSpan reads several slices with one range request. It returns those that failed their
// checks, which must be read once more before they count as damaged.
func (r *Reader) readSpan(ctx context.Context, key string, e fragment.Epoch, reads []*SliceRead) (failed []*SliceRead) {
	from, to := spanOf(reads)
	v, err := r.once(ctx, fmt.Sprintf("%s@%d-%d", key, from, to), func(ctx context.Context) (any, error) {
		data, _, err := r.store.ReadRange(ctx, key, from, to-from)
		return data, err
	})
	if err != nil {
		for _, x := range reads {
			x.Slice, x.Err = r.result(nil, err, key, x.Stay, x.Row)
		}
		return nil
	}
	data := v.([]byte)
	entry := &cached{key: keyOf(e, reads[0].Row), ranges: 1, slices: make(map[fragment.LogID][]fragment.Batch)}
	// The disk cache counts each slice by its own length, and so does the cache in memory with those of a pack.
	size := int64(cap(data))
	entry.shared = r.disk == nil && reads[0].Row.Job.IsZero() && worthSharing(reads, size)
	for _, x := range reads {
		own := data[min(int64(x.Row.Offset)-from, int64(len(data))):] // the object may be cut short
		own = own[:min(int64(x.Row.Length), int64(len(own)))]
		if !entry.shared {
			own = bytes.Clone(own)
		}
		batches, err := fragment.ReadRow(x.Stay.Log, x.Stay.Attachment, e, x.Row, own)
		if err != nil {
			failed = append(failed, x)
			continue
		}
		x.Slice.Batches = batches
		if r.disk != nil && !x.skipsDisk {
			r.disk.Put(diskSliceKey(e, x.Row), own)
		}
		switch {
		case entry.shared:
			entry.slices[x.Stay.Log] = batches
			entry.bytes = size
			x.shareOrDetach(true, size)
		case x.Row.Job.IsZero():
			entry.slices[x.Stay.Log] = batches
			entry.bytes += int64(cap(own))
		default:
			r.cache.putSlice(keyOf(e, x.Row), x.Stay.Log, batches, cap(own), r.class)
		}
	}
	if entry.bytes > 0 {
		r.cache.insert(entry)
	}
	return failed
}

func sliceBytes(all map[fragment.LogID][]fragment.Batch) (n int64) {
	for _, batches := range all {
		n += batchBytes(batches)
	}
	return n
}

// worthSharing reports whether the slices that may share a buffer of so many bytes fill at least half of it.
func worthSharing(reads []*SliceRead, buffer int64) bool {
	var filled int64
	for _, x := range reads {
		if x.MayShare && !x.fillsMostOf(buffer) {
			filled += int64(x.Row.Length)
		}
	}
	return 2*filled >= buffer
}

func (x *SliceRead) fillsMostOf(buffer int64) bool { return int64(x.Row.Length) >= buffer/8*7 }

// shareOrDetach is for a result that lies in a buffer of so many bytes.
func (x *SliceRead) shareOrDetach(share bool, buffer int64) {
	if share && x.MayShare && len(x.Slice.Batches) > 0 {
		x.SharedBytes = buffer
	} else {
		x.Slice.Batches = detach(x, x.Slice.Batches, buffer)
	}
}

// detach copies the batches of x out of a buffer of so many bytes, unless they fill most of it.
func detach(x *SliceRead, batches []fragment.Batch, buffer int64) []fragment.Batch {
	if len(batches) == 0 || x.fillsMostOf(buffer) {
		return batches
	}
	copies := make([]fragment.Batch, len(batches))
	for i, b := range batches {
		copies[i] = b.CopyFor(x.Stay.Log, x.Stay.Log)
	}
	return copies
}

// tailFragmentsMax bounds the tail of a chain with a wide window. Readers at the tail share fragments through the
// cache, which holds few more.
const tailFragmentsMax = 8

// AtTail reports whether a row that Rows found in v is within a window, and at most 8 fragments, of the end of an
// open chain.
func (v View) AtTail(row fragment.Row) bool {
	return v.Open != nil && row.Job.IsZero() && row.N+min(v.Chain.Window, tailFragmentsMax) > v.Open.Durable()
}
