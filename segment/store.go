package segment

import (
	"context"
	"iter"

	"github.com/wpd-io/wpd/fragment"
)

// Store is the object store as a chain sees it. Safe for concurrent use.
type Store interface {
	// Create stores the parts, one after another, under key, if nothing is
	// there. nil means that these very bytes are there, durable; fs.ErrExist
	// that something else is. It repeats until it knows, so any other error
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

// arriving is a Store that can show what it reads while that comes. seen gets all that
// is there so far; a request that is repeated begins with other memory.
type arriving interface {
	ReadArriving(ctx context.Context, key string, offset, length int64, seen func(data []byte)) (data []byte, size int64, err error)
}

// readArriving is ReadRange, and shows what comes where the store does.
func readArriving(ctx context.Context, s Store, key string, offset, length int64, seen func(data []byte)) (data []byte, err error) {
	if shows, ok := s.(arriving); ok {
		data, _, err = shows.ReadArriving(ctx, key, offset, length, seen)
	} else {
		data, _, err = s.ReadRange(ctx, key, offset, length)
	}
	return data, err
}

// widenBytesMin is the length of a slice, in bytes, beside which a glance more does not count.
const widenBytesMin = 16 * glance

// readSlice reads the bytes that a row stands for, as far as the object has them. A long
// slice that comes first is often the only one, which a row does not tell. So it is asked
// for with the head before it and a glance behind it: then that is the whole object, at
// which stores are faster than at a range.
func readSlice(ctx context.Context, s Store, key string, row fragment.Row, a *fragment.Arrival) ([]byte, error) {
	var before, behind int
	if row.Offset == fragment.HeadLen && row.Length >= widenBytesMin {
		before, behind = fragment.HeadLen, glance
	}
	slice := func(data []byte) []byte {
		data = data[min(before, len(data)):]
		return data[:min(int64(row.Length), int64(len(data)))]
	}
	offset, length := int64(row.Offset)-int64(before), int64(row.Length)+int64(before+behind)
	data, err := readArriving(ctx, s, key, offset, length, func(data []byte) { a.See(slice(data)) })
	return slice(data), err
}
