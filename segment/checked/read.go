package checked

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
)

// Store is the reading side of segment.Store.
type Store interface {
	ReadRange(ctx context.Context, key string, offset, length int64) (data []byte, size int64, err error)
}

// Depth is how much of an object is read and checked. Index parts and records have no head, so they need Whole.
type Depth int

// The depths.
const (
	Head      Depth = iota // the head and the object's length, in one request
	Directory              // also directory and footer: in one request up to PeekBytes, otherwise in two
	Whole                  // every byte, in one request
)

// PeekBytes is the size of the first read for a directory. It covers all of most small objects.
const PeekBytes = 16 << 10

// Object is what was read of an object. After an error it holds as much as could be read and decoded, so that the
// caller can salvage intact slices.
type Object struct {
	Key  string
	Size int64  // of the whole object, in bytes
	Data []byte // its first bytes, or with Whole all of them

	Head      fragment.Head       // zero if it is damaged; a misplaced object has it
	Directory *fragment.Directory // nil if it is damaged, or was not read
	Batches   [][]fragment.Batch  // for each slice of the directory; nil unless all of the object was read and is intact
}

// Read reads an object to a depth, and checks it against its name. It reads a second time as Twice does.
// Errors: fs.ErrNotExist, *fragment.CorruptError, *MisplacedError, *RecordError, *fragment.VersionError; the store's.
func Read(ctx context.Context, store Store, n Name, depth Depth) (Object, error) {
	return Twice(func() (Object, error) { return ReadOnce(ctx, store, n, depth) })
}

// ReadOnce is Read without the second read. It is for a caller that adds checks of its own, inside Twice.
func ReadOnce(ctx context.Context, store Store, n Name, depth Depth) (Object, error) {
	data, size, err := store.ReadRange(ctx, n.Key, 0, n.firstBytes(depth))
	if err != nil {
		return Object{Key: n.Key}, errs.Object("read", n.Key, err)
	}
	o := Object{Key: n.Key, Size: size, Data: data}
	switch depth {
	case Head:
		err = o.checkHead(n)
	case Directory:
		if err = o.checkHead(n); err == nil {
			err = o.readDirectory(ctx, store)
		}
	case Whole:
		err = o.checkWhole(n)
	}
	return o, fragment.At(err, n.Key, 0)
}

// firstBytes returns the length of the first request.
func (n Name) firstBytes(depth Depth) int64 {
	switch {
	case depth == Head:
		return fragment.HeadLen
	case depth == Directory:
		return PeekBytes
	case n.Class.IsRecord():
		return fragment.OwnBytesMax
	}
	return fragment.ObjectBytesMax + 1
}

// Check is the check of ReadOnce with Whole, for bytes that the caller has already.
func (n Name) Check(data []byte) (Object, error) {
	o := Object{Key: n.Key, Size: int64(len(data)), Data: data}
	err := o.checkWhole(n)
	return o, fragment.At(err, n.Key, 0)
}

// Range returns bytes of the object. It makes a request only if the first read did not cover them.
func (o *Object) Range(ctx context.Context, store Store, offset, length int) ([]byte, error) {
	if offset+length <= len(o.Data) {
		return o.Data[offset : offset+length], nil
	}
	data, _, err := store.ReadRange(ctx, o.Key, int64(offset), int64(length))
	if err != nil {
		return nil, errs.Object("read", o.Key, err)
	}
	return data, nil
}

func (o *Object) checkHead(n Name) (err error) {
	if o.Head, err = fragment.DecodeHead(o.Data); err != nil {
		return err
	}
	if err := n.CheckHead(o.Head); err != nil {
		return err
	}
	if want := int64(o.Head.Len()); o.Size != want {
		return &fragment.CorruptError{Offset: min(o.Size, want), Reason: fmt.Sprintf("object has %d bytes, its header says %d", o.Size, want)}
	}
	return nil
}

func (o *Object) readDirectory(ctx context.Context, store Store) error {
	offset, length := o.Head.Directory()
	tail, err := o.Range(ctx, store, offset, length)
	if err != nil {
		return err
	}
	return o.decodeDirectory(tail)
}

func (o *Object) decodeDirectory(tail []byte) error {
	d, err := fragment.DecodeDirectory(o.Head, o.Data, tail)
	if err == nil {
		o.Directory = d
	}
	return err
}

func (o *Object) checkWhole(n Name) error {
	switch {
	case n.Class.IsRecord():
		return n.checkRecord(o.Data, o.Size)
	case n.Class == IndexPart:
		return n.Part.Check(n.Key, o.Data)
	}
	if err := o.checkHead(n); err != nil {
		return err
	}
	f, err := fragment.Decode(o.Data)
	if err != nil {
		// If only slices are damaged, the directory tells which entries are affected.
		offset, _ := o.Head.Directory()
		_ = o.decodeDirectory(o.Data[min(offset, len(o.Data)):]) // err covers a damaged directory too
		return err
	}
	o.Directory = f.Directory
	if n.Class == Index && fragment.Checksum(o.Data) != n.Sum {
		return &fragment.CorruptError{Reason: fmt.Sprintf("its key ends in the checksum of other bytes; these have %08x", fragment.Checksum(o.Data))}
	}
	o.Batches = f.Batches
	return nil
}
