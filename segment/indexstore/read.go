package indexstore

import (
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment/checked"
)

// Index is what the first object of an index holds. One of its fields is set.
type Index struct {
	Whole *fragment.Index
	Root  *Root
}

// Range returns the objects [from, to) that the index describes, and whether they are compacted.
func (x Index) Range() (from, to uint64, compacted bool) {
	if x.Root != nil {
		return x.Root.From, x.Root.To, x.Root.Compacted
	}
	return x.Whole.From, x.Whole.To, x.Whole.Compacted
}

// Of returns the index in a decoded object. Errors: *fragment.CorruptError.
func Of(o fragment.Object) (Index, error) {
	switch o.Head.Kind {
	case fragment.KindIndex:
		return Index{Whole: o.Directory.Index}, nil
	case fragment.KindRoot:
		r, err := DecodeRoot(o.Head, o.Directory.Root)
		return Index{Root: r}, err
	}
	return Index{}, &fragment.CorruptError{Reason: "no index, a " + o.Head.Kind.String()}
}

// Decode decodes the first object of an index, which is stored under key.
// Errors: *fragment.CorruptError, *fragment.VersionError.
func Decode(key string, b []byte) (Index, error) {
	f, err := fragment.Decode(b)
	if err != nil {
		return Index{}, fragment.At(err, key, 0)
	}
	x, err := Of(f.Object)
	if err != nil {
		return Index{}, fragment.At(err, key, 0)
	}
	return x, nil
}

// Open reads the object that ref names. Errors: fs.ErrNotExist and fragment.ErrCorrupt if it has no
// intact copy; *fragment.VersionError; the store's.
func Open(ctx context.Context, store checked.Store, ref fragment.IndexRef) (Index, error) {
	return fromAnyCopy("a compacted index", ref.Keys(), twice(func(key string) (Index, error) {
		b, size, err := store.ReadRange(ctx, key, 0, fragment.ObjectBytesMax)
		if err != nil {
			return Index{}, fmt.Errorf("read index %s: %w", key, err)
		}
		if sum := fragment.Checksum(b); uint64(size) != ref.Size || uint64(len(b)) != ref.Size || sum != ref.Checksum {
			return Index{}, &fragment.CorruptError{Object: key, Reason: fmt.Sprintf(
				"%d bytes with checksum %08x, the metadata says %d with %08x", size, sum, ref.Size, ref.Checksum)}
		}
		return Decode(key, b)
	}))
}

// OpenKey reads the first object of an index under one key, and checks it against that. It is for a caller that has no
// Ref, or that must know the state of one copy. Errors: those of checked.Read.
func OpenKey(ctx context.Context, store checked.Store, n checked.Name) (Index, checked.Object, error) {
	o, err := checked.Read(ctx, store, n, checked.Whole)
	if o.Directory == nil {
		return Index{}, o, err
	}
	x, notIndex := Of(fragment.Object{Head: o.Head, Directory: o.Directory})
	if notIndex != nil {
		return Index{}, o, fragment.At(notIndex, n.Key, 0)
	}
	// The head has only the end of the range.
	if from, _, _ := x.Range(); n.To > 0 && from != n.From {
		return Index{}, o, n.Misplaced(o.Head)
	}
	if err != nil {
		return Index{}, o, err
	}
	return x, o, nil
}

// fromAnyCopy returns the result of read for the first of one or two keys that is intact.
func fromAnyCopy[T any](what string, keys []string, read func(key string) (T, error)) (result T, err error) {
	var failures []error
	for _, key := range keys {
		result, err = read(key)
		if !errs.Damaged(err) || len(keys) == 1 {
			return result, err
		}
		failures = append(failures, err)
	}
	return result, fmt.Errorf("neither copy of %s can be read: %w; %w", what, failures[0], failures[1])
}

// twice adds the second read to a function that reads a key once.
func twice[T any](read func(key string) (T, error)) func(key string) (T, error) {
	return func(key string) (T, error) {
		return checked.Twice(func() (T, error) { return read(key) })
	}
}

// Read returns the whole index. Errors: those of Open, for any part.
func (x Index) Read(ctx context.Context, store checked.Store) (*fragment.Index, error) {
	whole, err := x.ReadRows(ctx, store)
	if err != nil || x.Root == nil {
		return whole, err
	}
	blocks, err := x.Root.readParts(ctx, store, x.Root.States)
	if err != nil {
		return nil, err
	}
	if err := joinStates(whole, blocks); err != nil {
		return nil, x.Root.corrupt(err)
	}
	return whole, nil
}

// ReadRows is Read without the state parts. The states of a split index then have only the logs' ends.
func (x Index) ReadRows(ctx context.Context, store checked.Store) (*fragment.Index, error) {
	if x.Root == nil {
		return x.Whole, nil
	}
	blocks, err := x.Root.readParts(ctx, store, x.Root.Rows)
	if err != nil {
		return nil, err
	}
	whole, err := joinRows(x.Root, blocks)
	return whole, x.Root.corrupt(err)
}

// ReadRows is Open and Index.ReadRows. It also returns the root, if there is one.
func ReadRows(ctx context.Context, store checked.Store, ref fragment.IndexRef) (*fragment.Index, *Root, error) {
	x, err := Open(ctx, store, ref)
	if err != nil {
		return nil, nil, err
	}
	rows, err := x.ReadRows(ctx, store)
	return rows, x.Root, err
}

// corrupt converts a contradiction between intact parts.
func (r *Root) corrupt(err error) error {
	if err == nil {
		return nil
	}
	return &fragment.CorruptError{Object: fragment.IndexPrefix(r.Epoch), Reason: fmt.Sprintf("the index of objects [%d, %d): %v", r.From, r.To, err)}
}

func (r *Root) readParts(ctx context.Context, store checked.Store, parts []Part) ([]*fragment.Index, error) {
	blocks := make([][]*fragment.Index, len(parts))
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(requestsAtOnce)
	for i, p := range parts {
		reads.Go(func() error {
			data, err := ReadPart(ctx, store, r.Epoch, p.ID)
			if err == nil {
				blocks[i], err = DecodePart(p.ID.Keys(r.Epoch)[0], data)
			}
			return err
		})
	}
	if err := reads.Wait(); err != nil {
		return nil, err
	}
	return slices.Concat(blocks...), nil
}

// ReadPart returns the bytes of an intact copy of a part. Errors: those of Open.
func ReadPart(ctx context.Context, store checked.Store, e fragment.Epoch, id checked.PartID) ([]byte, error) {
	keys := id.Keys(e)
	return fromAnyCopy("an index part", keys[:], func(key string) ([]byte, error) { return ReadCopy(ctx, store, key, id) })
}

// ReadCopy reads one copy of a part. Errors: fs.ErrNotExist, *fragment.CorruptError; the store's.
func ReadCopy(ctx context.Context, store checked.Store, key string, id checked.PartID) ([]byte, error) {
	o, err := checked.Read(ctx, store, checked.Name{Key: key, Class: checked.IndexPart, Part: id}, checked.Whole)
	return o.Data, err
}

// DecodePart returns the blocks of a part. Errors: *fragment.CorruptError, *fragment.VersionError.
func DecodePart(key string, data []byte) (blocks []*fragment.Index, err error) {
	for offset := 0; offset < len(data); {
		head, err := fragment.DecodeHead(data[offset:])
		if err != nil {
			return nil, fragment.At(err, key, int64(offset))
		}
		end := min(offset+head.Len(), len(data))
		x, err := decodeBlock(key, offset, data[offset:end])
		if err != nil {
			return nil, err
		}
		blocks = append(blocks, x)
		offset = end
	}
	return blocks, nil
}

func decodeBlock(key string, offset int, data []byte) (*fragment.Index, error) {
	f, err := fragment.Decode(data)
	if err != nil {
		return nil, fragment.At(err, key, int64(offset))
	}
	if f.Head.Kind != fragment.KindIndex {
		return nil, &fragment.CorruptError{Object: key, Offset: int64(offset), Reason: "no block of an index, a " + f.Head.Kind.String()}
	}
	return f.Directory.Index, nil
}

// ReadBlock reads one block of a part. Errors: those of Open.
func ReadBlock(ctx context.Context, store checked.Store, e fragment.Epoch, id checked.PartID, b Block) (*fragment.Index, error) {
	keys := id.Keys(e)
	return fromAnyCopy("an index part", keys[:], twice(func(key string) (*fragment.Index, error) {
		data, _, err := store.ReadRange(ctx, key, int64(b.Offset), int64(b.Length))
		if err != nil {
			return nil, fmt.Errorf("read index part %s: %w", key, err)
		}
		if sum := fragment.Checksum(data); len(data) != int(b.Length) || sum != b.Checksum {
			return nil, &fragment.CorruptError{Object: key, Offset: int64(b.Offset), Reason: fmt.Sprintf(
				"a block of %d bytes with checksum %08x, its root says %d with %08x", len(data), sum, b.Length, b.Checksum)}
		}
		return decodeBlock(key, int(b.Offset), data)
	}))
}
