package segment

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
)

// DiskCache keeps bytes that a Reader has fetched and verified. It may drop any entry at
// any time. Keys are unique only within one incarnation of one cluster. Safe for
// concurrent use.
type DiskCache interface {
	// Has reports whether Get is likely to find key. It does no I/O.
	Has(key string) bool
	// Get passes the bytes under key to accept, which may keep them. It reports
	// whether they were found and accepted. An entry that accept refuses is dropped.
	Get(key string, accept func(data []byte) error) bool
	// Put stores data without waiting for the disk. data must not change afterwards.
	Put(key string, data []byte)
}

// diskSliceKey names a slice that was read by its range. A fragment that was read whole
// is stored under its own key.
func diskSliceKey(e fragment.Epoch, row fragment.Row) string {
	return fmt.Sprintf("%s@%d+%d", row.Object().Key(e), row.Offset, row.Length)
}

// fromDisk returns a row's batches from the disk cache, or nil. It checks them as it
// checks bytes from the store, and adds them to the cache in memory. It fails only if ctx
// ends or the reader is closed.
func (r *Reader) fromDisk(ctx context.Context, e fragment.Epoch, k Stay, row fragment.Row) ([]fragment.Batch, error) {
	all, err := r.diskSlices(ctx, e, k, row)
	if batches := all[k.Log]; fits(batches, k, row) { // the read may have been started for another log's row
		return batches, nil
	}
	return nil, err
}

// diskSlices is fromDisk, but returns all slices of the entry that it found.
func (r *Reader) diskSlices(ctx context.Context, e fragment.Epoch, k Stay, row fragment.Row) (map[fragment.LogID][]fragment.Batch, error) {
	if r.disk == nil {
		return nil, nil
	}
	key, decode := diskSliceKey(e, row), r.decodeSlice
	if whole := fragment.ChainKey(e, row.N); row.Job.IsZero() && !r.disk.Has(key) && r.disk.Has(whole) {
		key, decode = whole, r.decodeFragment
	}
	v, err := r.once(ctx, "disk:"+key, func(context.Context) (any, error) {
		var all map[fragment.LogID][]fragment.Batch
		r.disk.Get(key, func(data []byte) (err error) {
			all, err = decode(e, k, row, data)
			return err
		})
		return all, nil
	})
	if err != nil {
		return nil, err
	}
	return v.(map[fragment.LogID][]fragment.Batch), nil
}

func (r *Reader) decodeSlice(e fragment.Epoch, k Stay, row fragment.Row, data []byte) (map[fragment.LogID][]fragment.Batch, error) {
	batches, err := fragment.ReadRow(k.Log, k.Attachment, e, row, data)
	if err != nil {
		return nil, err
	}
	r.cache.putSlice(keyOf(e, row), k.Log, batches, cap(data), r.class)
	return map[fragment.LogID][]fragment.Batch{k.Log: batches}, nil
}

func (r *Reader) decodeFragment(e fragment.Epoch, k Stay, row fragment.Row, data []byte) (map[fragment.LogID][]fragment.Batch, error) {
	f, err := fragment.Decode(data)
	if err != nil {
		return nil, err
	}
	all := slicesOf(&f)
	if f.Head.Epoch != e || f.Head.N != row.N || !fits(all[k.Log], k, row) {
		return nil, errors.New("it is not the fragment that the index names")
	}
	r.cache.put(e, &f, classScan)
	return all, nil
}

// throughDisk returns the store from which to load an index, a root or a block. ref has the size and the
// checksum of its bytes, which lie at offset.
func (r *Reader) throughDisk(store Store, ref fragment.IndexRef, offset int64) Store {
	if r.disk == nil {
		return store
	}
	return diskIndex{Store: store, disk: r.disk, ref: ref, offset: offset}
}

// diskIndex is a Store that keeps one range of one object in the disk cache. All other reads, for
// example of a second copy, go to the store.
type diskIndex struct {
	Store
	disk   DiskCache
	ref    fragment.IndexRef
	offset int64
}

// ReadRange implements Store.
func (d diskIndex) ReadRange(ctx context.Context, key string, offset, length int64) (data []byte, size int64, err error) {
	if key != d.ref.Key || offset != d.offset || uint64(length) < d.ref.Size {
		return d.Store.ReadRange(ctx, key, offset, length)
	}
	name := key
	if offset > 0 {
		name = fmt.Sprintf("%s@%d", key, offset)
	}
	if d.disk.Get(name, func(b []byte) error { data = b; return d.check(b) }) {
		return data, int64(len(data)), nil
	}
	data, size, err = d.Store.ReadRange(ctx, key, offset, length)
	if err == nil && d.check(data) == nil {
		d.disk.Put(name, data)
	}
	return data, size, err
}

func (d diskIndex) check(data []byte) error {
	if uint64(len(data)) != d.ref.Size || fragment.Checksum(data) != d.ref.Checksum {
		return errors.New("it is not the index that the metadata names")
	}
	return nil
}
