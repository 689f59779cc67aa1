package segment

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/checked"
)

// An index locates slices, and only an object's directory locates the batches within them. So a part of a slice takes one
// round trip more than the slice, or two if other slices follow it in the object. The cache keeps the directory.

const (
	// PartedBytesMin is the least length of a slice of which Part reads less than all.
	PartedBytesMin = 96 << 10
	// directoryGuessBytes is how much is read after a slice, in the hope that the directory lies there.
	directoryGuessBytes = 8 << 10
	// cachedPointBytes is what a point takes in the cache.
	cachedPointBytes = 16
)

// Part is adjacent batches of a slice. The zero Part has none.
type Part struct {
	Row     fragment.Row // see fragment.Row.Part
	Batches []fragment.Batch
}

var errLargeDirectory = errors.New("the directory is not much smaller than the slice")

// Part reads the batches of a slice that hold the LSNs [from, to), and few others. It returns the zero Part if the caller
// should read the slice instead: that is as cheap, or something is damaged or missing. An error means that the store did
// not answer.
func (r *Reader) Part(ctx context.Context, c Chain, k Stay, row fragment.Row, from, to fragment.LSN) (Part, error) {
	name := checked.At(c.Cluster, c.Epoch, row.Object())
	if r.disk != nil && (r.disk.Has(diskSliceKey(c.Epoch, row)) || r.disk.Has(name.Key)) {
		return Part{}, nil
	}
	large, err := r.largeSlices(ctx, name, row)
	if err != nil {
		return Part{}, unlessAnswered(err)
	}
	part, smaller := partOf(large, k, row, from, to)
	if !smaller {
		return Part{}, nil
	}
	key := partKey(c.Epoch, part)
	diskKey := diskSliceKey(c.Epoch, part)
	got, err := r.once(ctx, "part "+diskKey, func(ctx context.Context) (any, error) {
		if x := r.cache.touch(key); x != nil { // cached in the meantime
			return x.slices[k.Log], nil
		}
		var batches []fragment.Batch
		fetch := func() ([]byte, error) {
			data, _, err := r.store.ReadRange(ctx, name.Key, int64(part.Offset), int64(part.Length))
			return data, err
		}
		err := r.fromDiskOrStore(diskKey, fetch, func(data []byte) (err error) {
			batches, err = fragment.ReadPart(k.Log, k.Attachment, c.Epoch, part, data)
			return err
		})
		if err == nil {
			r.cache.putSlice(key, k.Log, batches, int(part.Length), classScan)
		}
		return batches, err
	})
	if err != nil {
		return Part{}, unlessAnswered(err)
	}
	return Part{Row: part, Batches: got.([]fragment.Batch)}, nil
}

// Part returns what Reader.Part would, or the zero Part if that is not cached.
func (c *Cache) Part(e fragment.Epoch, k Stay, row fragment.Row, from, to fragment.LSN) Part {
	directory := c.touch(directoryKey(e, row))
	if directory == nil {
		return Part{}
	}
	part, smaller := partOf(directory.large, k, row, from, to)
	if !smaller {
		return Part{}
	}
	x := c.get(partKey(e, part))
	if x == nil {
		return Part{}
	}
	return Part{Row: part, Batches: x.slices[k.Log]}
}

func directoryKey(e fragment.Epoch, row fragment.Row) cacheKey {
	return cacheKey{epoch: e, n: row.N, job: row.Job, directory: true}
}

func partKey(e fragment.Epoch, part fragment.Row) cacheKey {
	return cacheKey{epoch: e, n: part.N, job: part.Job, offset: part.Offset, length: part.Length}
}

// unlessAnswered drops an error that the read of the whole slice avoids, or finds again and reports in full.
func unlessAnswered(err error) error {
	if errors.Is(err, errLargeDirectory) || checked.VerdictOf(err) != checked.Unanswered {
		return nil
	}
	return err
}

// partOf finds a row's slice among those of a directory, and returns its part for [from, to). smaller is false if that is
// all of the slice, or if the directory does not agree with the row.
func partOf(all []fragment.Slice, k Stay, row fragment.Row, from, to fragment.LSN) (part fragment.Row, smaller bool) {
	i := slices.IndexFunc(all, func(s fragment.Slice) bool { return s.Offset == row.Offset })
	if i < 0 {
		return fragment.Row{}, false
	}
	s := all[i]
	sameEntries := s.Log == k.Log && s.Attachment == k.Attachment && s.First == row.First && s.End() == row.End()
	sameTimes := s.TimeMin == row.TimeMin && s.TimeMax == row.TimeMax
	if !sameEntries || !sameTimes || s.Length != row.Length {
		return fragment.Row{}, false
	}
	part = row.Part(s.Points, from, to)
	return part, part.Length < row.Length
}

// largeSlices returns the slices of at least PartedBytesMin in the directory of a row's object.
func (r *Reader) largeSlices(ctx context.Context, name checked.Name, row fragment.Row) ([]fragment.Slice, error) {
	key := directoryKey(name.Epoch, row)
	diskKey := name.Key + "@directory"
	got, err := r.once(ctx, diskKey, func(ctx context.Context) (any, error) {
		if x := r.cache.touch(key); x != nil {
			return x.large, nil
		}
		var d *fragment.Directory
		fetch := func() ([]byte, error) { return r.fetchDirectory(ctx, name.Key, row) }
		err := r.fromDiskOrStore(diskKey, fetch, func(data []byte) (err error) {
			d, err = decodeDirectory(name, data)
			return err
		})
		if err != nil {
			return nil, err
		}
		x := &cached{key: key, class: classIndex}
		for _, s := range d.Slices {
			if s.Length >= PartedBytesMin {
				x.large = append(x.large, s)
				x.bytes += cachedSliceBytes + cachedPointBytes*int64(len(s.Points)) + int64(len(s.Steps))
			}
		}
		r.cache.insert(x)
		return x.large, nil
	})
	if err != nil {
		return nil, err
	}
	return got.([]fragment.Slice), nil
}

// fetchDirectory returns the head of a row's object, followed by its directory and footer.
func (r *Reader) fetchDirectory(ctx context.Context, key string, row fragment.Row) ([]byte, error) {
	var head, tail []byte
	sliceEnd := int(row.Offset) + int(row.Length)
	var both errgroup.Group
	both.Go(func() (err error) {
		head, _, err = r.store.ReadRange(ctx, key, 0, fragment.HeadLen)
		return err
	})
	both.Go(func() (err error) {
		tail, _, err = r.store.ReadRange(ctx, key, int64(sliceEnd), directoryGuessBytes)
		return err
	})
	if err := both.Wait(); err != nil {
		return nil, err
	}
	h, err := fragment.DecodeHead(head)
	if err != nil {
		return nil, err
	}
	offset, length := h.Directory()
	if length > int(row.Length)/2 {
		return nil, fmt.Errorf("read %s: %w", key, errLargeDirectory)
	}
	tail = tail[min(max(offset-sliceEnd, 0), len(tail)):]
	if len(tail) >= length {
		return slices.Concat(head, tail), nil
	}
	rest, _, err := r.store.ReadRange(ctx, key, int64(offset+len(tail)), int64(length-len(tail)))
	return slices.Concat(head, tail, rest), err
}

// decodeDirectory checks a result of fetchDirectory against the object's name.
func decodeDirectory(name checked.Name, data []byte) (*fragment.Directory, error) {
	h, err := fragment.DecodeHead(data)
	if err != nil {
		return nil, err
	}
	if err := name.CheckHead(h); err != nil {
		return nil, err
	}
	return fragment.DecodeDirectory(h, data, data[fragment.HeadLen:])
}

// fromDiskOrStore passes the bytes under a key of the disk cache to accept. If the cache has none that it accepts, it
// passes those of fetch, and adds them to the cache.
func (r *Reader) fromDiskOrStore(key string, fetch func() ([]byte, error), accept func([]byte) error) error {
	if r.disk != nil && r.disk.Get(key, accept) {
		return nil
	}
	data, err := fetch()
	if err != nil {
		return err
	}
	if err := accept(data); err != nil {
		return err
	}
	if r.disk != nil {
		r.disk.Put(key, data)
	}
	return nil
}
