package segment

import (
	"context"
	"iter"

	"github.com/wpd-io/wpd/blobstore/storecall"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/checked"
)

// Store is the object store as a chain sees it. Safe for concurrent use.
type Store interface {
	// Create stores the concatenated parts under key, if the key is free. nil means that exactly these bytes are
	// durable there, and fs.ErrExist that other bytes are. It retries until the outcome is known, so any other error
	// means that ctx ended and the outcome is unknown.
	Create(ctx context.Context, key string, parts ...[]byte) error
	// ReadRange returns up to length bytes from offset on, fewer only where
	// the object ends, and the size of the whole object. Errors:
	// fs.ErrNotExist.
	ReadRange(ctx context.Context, key string, offset, length int64) (data []byte, size int64, err error)
	// List yields the keys that start with prefix and come after the given
	// key, in order.
	List(ctx context.Context, prefix, after string) iter.Seq2[string, error]
}

// remote is a Store whose reads take the options that matter across a network. A view of a Store need not be one.
type remote interface {
	Read(ctx context.Context, r storecall.Read) (data []byte, size int64, err error)
}

// read is ReadRange, and passes the options of r on if the store takes them.
func read(ctx context.Context, s Store, r storecall.Read) (data []byte, size int64, err error) {
	if s, ok := s.(remote); ok {
		return s.Read(ctx, r)
	}
	return s.ReadRange(ctx, r.Key, r.Offset, r.Length)
}

// flowStore is a view of a Store whose reads belong to one flow.
type flowStore struct {
	Store
	flow uint64
}

// ReadRange implements Store.
func (s flowStore) ReadRange(ctx context.Context, key string, offset, length int64) (data []byte, size int64, err error) {
	return s.Read(ctx, storecall.Read{Key: key, Offset: offset, Length: length})
}

// Read implements remote.
func (s flowStore) Read(ctx context.Context, r storecall.Read) (data []byte, size int64, err error) {
	r.Flow = s.flow
	return read(ctx, s.Store, r)
}

// widenBytesMin is the slice length, in bytes, from which reading another PeekBytes is negligible.
const widenBytesMin = 16 * checked.PeekBytes

// readSlice reads the bytes that a row refers to, as far as the object has them. A long first slice is often the
// object's only one, but the row does not show that. So the read includes the head before it and PeekBytes after it.
// That usually covers the whole object, which stores serve faster than a range.
func readSlice(ctx context.Context, s Store, key string, row fragment.Row, a *fragment.Arrival) ([]byte, error) {
	var before, behind int
	if row.Offset == fragment.HeadLen && row.Length >= widenBytesMin {
		before, behind = fragment.HeadLen, checked.PeekBytes
	}
	slice := func(data []byte) []byte {
		data = data[min(before, len(data)):]
		return data[:min(int64(row.Length), int64(len(data)))]
	}
	offset, length := int64(row.Offset)-int64(before), int64(row.Length)+int64(before+behind)
	seen := func(data []byte) { a.See(slice(data)) }
	data, _, err := read(ctx, s, storecall.Read{Key: key, Offset: offset, Length: length, Seen: seen})
	return slice(data), err
}
