package segment

import (
	"context"
	"slices"
	"sync"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// runBlocksMax bounds the index blocks that one request reads.
const runBlocksMax = 16

const (
	// loadCutsMax is up to how many cuts LoadIndexes reads of a chain.
	loadCutsMax = 32
	// loadBytesMax is the largest index or root that LoadIndexes reads. Older releases wrote larger ones.
	loadBytesMax = 64 << 10
)

// LoadIndexes reads into the cache, all at once, what Rows needs of each index for an attachment from an LSN on.
// Rows would read those one after the other. A failure shows when Rows needs that index.
func (r *Reader) LoadIndexes(ctx context.Context, v View, k Stay, from fragment.LSN) {
	if v.Open != nil && len(v.Open.Rows(k, from, 1)) > 0 {
		return
	}
	cuts := v.cuts()
	if len(cuts) > loadCutsMax {
		return
	}
	at := indexstore.Position{Log: k.Log, Attachment: k.Attachment, LSN: from}
	var loading sync.WaitGroup
	for _, cut := range cuts {
		empty := cut.From == cut.To
		if empty || cut.Index.Size > loadBytesMax {
			continue
		}
		loading.Go(func() {
			x, err := r.openStored(ctx, cut)
			if err == nil && x.Root != nil {
				_, _ = r.block(ctx, x.Root.Epoch, x.Root.Rows, at) // see above
			}
		})
	}
	loading.Wait()
}

// runFrom returns the blocks to read when b is needed: as many from b on as the cache has directly
// before b, and at least b. So the requests double in size while logs are looked up in the order of
// their ids, as a topic's partitions are. A look-up of one small log reads no block in vain.
func (r *Reader) runFrom(e fragment.Epoch, parts []indexstore.Part, id checked.PartID, b indexstore.Block) []indexstore.Block {
	blocks := parts[slices.IndexFunc(parts, func(p indexstore.Part) bool { return p.ID == id && slices.Contains(p.Blocks, b) })].Blocks
	cached := func(i int) bool { return r.cache.storedBlock(e, id, blocks[i]).Has("") }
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
func (r *Reader) readBlocks(ctx context.Context, e fragment.Epoch, id checked.PartID, run []indexstore.Block) (*fragment.Index, error) {
	last := run[len(run)-1]
	span := &spanStore{Store: r.store, key: id.Keys(e)[0], from: int64(run[0].Offset), to: int64(last.Offset) + int64(last.Length)}
	read := func(b indexstore.Block) (*fragment.Index, error) {
		ref := fragment.IndexRef{Key: span.key, Size: uint64(b.Length), Checksum: b.Checksum}
		offset := int64(b.Offset)
		store := diskIndex{Store: r.throughDisk(span, ref, offset), disk: r.cache.storedBlock(e, id, b), ref: ref, offset: offset}
		return indexstore.ReadBlock(ctx, store, e, id, b)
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
