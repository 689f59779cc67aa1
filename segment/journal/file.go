package journal

import (
	"errors"
	"fmt"
	"slices"
)

// growChunksMax bounds how far a file grows beyond what it needs at once. Appends wait meanwhile.
const growChunksMax = 8

// file appends to an intact journal. Its methods must not overlap. After an error that wraps
// ErrDamaged its fields no longer describe the disk, and it must not be written again.
type file struct {
	disk      *disk
	chunksMax int

	header        // as it is on the disk
	tail   uint64 // position of the next group
	last   uint64 // the last record that is synced or uploaded
	marks  []mark
	live   []int // places of the chunks from that of start on, in order
	free   []int // places that the header on the disk does not need, oldest first

	// buf begins with the sectors of the last block that lie before tail. The next write repeats them.
	buf   []byte
	block []byte // for the header
}

// resume makes a file of what scan found, and syncs it: a killed process may have left whole
// groups that are not on the disk yet. It erases the remains of a torn group, because they
// would pass for parts of the next one.
func resume(d *disk, c *contents, chunksMax int) (*file, error) {
	f := &file{
		disk: d, chunksMax: chunksMax, header: c.header, tail: c.tail, last: c.last, marks: c.marks,
		buf: aligned(2 * blockBytes), block: aligned(blockBytes),
	}
	for k := c.start / chunkSectors; k*chunkSectors < c.tail; k++ {
		f.live = append(f.live, c.places[k])
	}
	for place := range c.chunks {
		if !slices.Contains(f.live, place) {
			f.free = append(f.free, place)
		}
	}
	if before := c.tail % blockSectors; before > 0 {
		if _, err := d.ReadAt(f.buf[:blockBytes], f.offset(c.tail-before)); err != nil {
			return nil, err
		}
	}
	return f, d.commit(func() error {
		for place, newest := range c.newest {
			if newest >= c.tail {
				if err := f.erase(place); err != nil {
					return err
				}
			}
		}
		return f.writeHeader(f.header)
	})
}

// erase blanks a chunk's sectors from tail on.
func (f *file) erase(place int) error {
	chunk := aligned(chunkBytes)
	if _, err := f.disk.ReadAt(chunk, chunkOffset(place)); err != nil {
		return err
	}
	for i := range uint64(chunkSectors) {
		if position, _, ok := parseSector(chunk, i); ok && position >= f.tail {
			blank(chunk[i*sectorBytes:][:sectorBytes])
		}
	}
	return f.disk.write(chunk, chunkOffset(place))
}

// offset is where in the file a position of a live chunk is.
func (f *file) offset(position uint64) int64 {
	return chunkOffset(f.live[position/chunkSectors-f.start/chunkSectors]) + int64(position%chunkSectors)*sectorBytes
}

// append stores a batch. It usually takes one write and one sync.
func (f *file) append(b Batch) error {
	h := f.dropped(b)
	records := b.Records
	next := max(f.last+1, h.first)
	for len(records) > 0 && records[0].Seq < next {
		records = records[1:] // an earlier stream has brought it
	}
	size := 0
	for i := range records {
		r := &records[i]
		if want := next + uint64(i); r.Seq != want {
			return fmt.Errorf("record %d arrived where record %d was expected", r.Seq, want)
		}
		if n := r.Size() - PrefixBytes; n > RecordBytesMax {
			return fmt.Errorf("record %d has %d bytes, and at most %d are allowed", r.Seq, n, RecordBytesMax)
		}
		size += r.Size()
	}
	sectors := groupSectors(size)
	// The header needs a sync of its own if the group makes no sense without it, or needs the
	// chunks that it frees.
	if h != f.header && (size == 0 || next > f.last+1 || f.missing(sectors) > 0) {
		if err := f.setHeader(h); err != nil {
			return err
		}
	}
	if size == 0 {
		return nil
	}
	if n := f.missing(sectors); n > 0 {
		if err := f.grow(n); err != nil {
			return err
		}
		h = f.header
	}
	return f.appendGroup(h, records, size)
}

// dropped returns the header without the records that b reports as uploaded.
func (f *file) dropped(b Batch) header {
	h := f.header
	if b.Uploaded <= h.uploaded || b.First < h.first {
		return h
	}
	h.uploaded, h.first = b.Uploaded, b.First
	for _, m := range f.marks {
		if m.seq <= h.first {
			h.start = m.position
		}
	}
	if h.first > f.last {
		h.start = f.tail
	}
	return h
}

// needed is how many more live chunks a group of so many sectors takes.
func (f *file) needed(sectors int) int {
	return int((f.tail+uint64(sectors)-1)/chunkSectors-f.start/chunkSectors) + 1 - len(f.live)
}

// missing is by how many chunks the file must grow for such a group.
func (f *file) missing(sectors int) int { return f.needed(sectors) - len(f.free) }

// grow adds at least n blank chunks. They are written out, so that later syncs of them
// change no metadata of the file system.
func (f *file) grow(n int) error {
	if f.chunks+n > f.chunksMax {
		return fmt.Errorf("%w: it has reached its limit of %d bytes", ErrFull, int64(f.chunksMax)*chunkBytes)
	}
	h := f.header
	h.chunks = min(f.chunks+max(n, min(f.chunks, growChunksMax)), f.chunksMax)
	if spare := f.disk.store.opts.Spare; spare != nil && spare() < int64(h.chunks-f.chunks)*chunkBytes {
		return errors.New("the journal cannot grow: its disk is short of space")
	}
	chunk := aligned(chunkBytes)
	blank(chunk)
	var failed error // for example on a full disk; nothing that the header counts is affected
	err := f.disk.commit(func() error {
		for place := f.chunks; place < h.chunks && failed == nil; place++ {
			failed = f.disk.write(chunk, chunkOffset(place))
		}
		return nil
	})
	if err != nil {
		return err
	}
	if failed != nil {
		return fmt.Errorf("the journal cannot grow: %w", failed)
	}
	return f.setHeader(h)
}

func (f *file) appendGroup(h header, records []Record, size int) error {
	sectors := groupSectors(size)
	n := f.needed(sectors)
	f.live, f.free = append(f.live, f.free[:n]...), f.free[n:]

	before := int(f.tail%blockSectors) * sectorBytes
	end := before + sectors*sectorBytes
	total := roundUp(end, blockBytes)
	if total > len(f.buf) {
		f.buf = append(aligned(roundUp(total+total/4, blockBytes))[:0], f.buf[:before]...)
		f.buf = f.buf[:cap(f.buf)]
	}
	encodeGroup(f.buf[before:end], f.tail, records, size)
	blank(f.buf[end:total])
	err := f.disk.commit(func() error {
		if h != f.header {
			if err := f.writeHeader(h); err != nil {
				return err
			}
		}
		return f.writeSectors(f.buf[:total], f.tail-f.tail%blockSectors)
	})
	if err != nil {
		return err
	}
	copy(f.buf, f.buf[end-end%blockBytes:end])
	f.marks = addMark(f.marks, mark{f.tail, records[0].Seq})
	f.tail += uint64(sectors)
	f.last = records[len(records)-1].Seq
	f.adopt(h)
	return nil
}

// writeSectors takes one write for each run of chunks that are adjacent in the file.
func (f *file) writeSectors(b []byte, position uint64) error {
	for len(b) > 0 {
		offset := f.offset(position)
		n := int(chunkSectors-position%chunkSectors) * sectorBytes
		for n < len(b) && f.offset(position+uint64(n/sectorBytes)) == offset+int64(n) {
			n += chunkBytes
		}
		n = min(n, len(b))
		if err := f.disk.write(b[:n], offset); err != nil {
			return err
		}
		b, position = b[n:], position+uint64(n/sectorBytes)
	}
	return nil
}

func (f *file) writeHeader(h header) error {
	h.encode(f.block)
	return f.disk.write(f.block, 0)
}

// setHeader replaces the header durably.
func (f *file) setHeader(h header) error {
	if err := f.disk.commit(func() error { return f.writeHeader(h) }); err != nil {
		return err
	}
	f.adopt(h)
	return nil
}

// adopt takes over a header that was synced. Only then may the chunks before its start be reused.
func (f *file) adopt(h header) {
	n := h.start/chunkSectors - f.start/chunkSectors
	f.free, f.live = append(f.free, f.live[:n]...), f.live[n:]
	for place := f.chunks; place < h.chunks; place++ {
		f.free = append(f.free, place)
	}
	for len(f.marks) > 0 && f.marks[0].position < h.start {
		f.marks = f.marks[1:]
	}
	f.header, f.last = h, max(f.last, h.first-1)
}
