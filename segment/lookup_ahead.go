package segment

import (
	"context"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/storage/indexstore"
)

// runBlocksMax bounds the index blocks that one request reads.
const runBlocksMax = 16

// runFrom returns the blocks to read when b is needed: as many from b on as the cache has directly
// before b, and at least b. So the requests double in size while logs are looked up in the order of
// their ids, as a topic's partitions are. A look-up of one small log reads no block in vain.
func (r *Reader) runFrom(e fragment.Epoch, parts []indexstore.Part, id indexstore.PartID, b indexstore.Block) []indexstore.Block {
	blocks := parts[slices.IndexFunc(parts, func(p indexstore.Part) bool { return p.ID == id && slices.Contains(p.Blocks, b) })].Blocks
	cached := func(i int) bool { return r.cache.has(blockKey(e, id, blocks[i])) }
	from := slices.Index(blocks, b)
	before := 0
	for before < min(from, runBlocksMax) && cached(from-before-1) {
		before++
	}
	to := from + 1
	for to < min(from+before, len(blocks)) && !cached(to) {
		to++
	}
	return blocks[from:to]
}

// readBlocks returns the first of some adjacent blocks. If that takes a request, the same request
// fetches the others, which go into the cache.
func (r *Reader) readBlocks(ctx context.Context, e fragment.Epoch, id indexstore.PartID, run []indexstore.Block) (*fragment.Index, error) {
	last := run[len(run)-1]
	span := &spanStore{Store: r.store, key: id.Keys(e)[0], from: int64(run[0].Offset), to: int64(last.Offset) + int64(last.Length)}
	read := func(b indexstore.Block) (*fragment.Index, error) {
		ref := Ref{Key: span.key, Size: uint64(b.Length), Checksum: b.Checksum}
		return indexstore.ReadBlock(ctx, r.throughDisk(span, ref, int64(b.Offset)), e, id, b)
	}
	first, err := read(run[0])
	if err != nil || span.data == nil {
		return first, err
	}
	for _, b := range run[1:] {
		x, err := read(b)
		if err != nil {
			break // the look-up that needs this block reads it again, and handles the error
		}
		r.cache.putIndex(blockKey(e, id, b), indexstore.Index{Whole: x}, int(b.Length))
	}
	return first, nil
}

// spanStore is a Store for reading the bytes [from, to) of one object piece by piece, with one request.
// All other reads go to the store. That includes a second read of a piece, which follows a failed check.
type spanStore struct {
	Store
	key      string
	from, to int64 // from is where the next piece begins

	data []byte // the object from there on, once it was read; less than asked for if it is cut short
	size int64  // of the object
}

// ReadRange implements Store.
func (s *spanStore) ReadRange(ctx context.Context, key string, offset, length int64) (piece []byte, size int64, err error) {
	if key != s.key || offset != s.from || offset+length > s.to {
		return s.Store.ReadRange(ctx, key, offset, length)
	}
	if s.data == nil {
		data, size, err := s.Store.ReadRange(ctx, key, s.from, s.to-s.from)
		if err != nil {
			return nil, 0, err
		}
		s.data, s.size = data, size
	}
	n := min(length, int64(len(s.data)))
	piece = slices.Clone(s.data[:n]) // a decoded block may keep its bytes
	s.data = s.data[n:]
	s.from += length
	return piece, s.size, nil
}
