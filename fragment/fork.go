package fragment

import (
	"slices"
	"sort"
)

// Fork is what a log has from the log that it was forked from. It is never changed in place.
type Fork struct {
	At   LSN    // of the fork's first own entry
	Time Micros // no shared entry is later
	// Ancestors are the source, the source's source and so on, as far as they are remembered.
	Ancestors []Ancestor
	// Shared meet end to start, and the last ends at At. Those that are wholly trimmed are dropped.
	Shared []SharedExtent
}

// Ancestor is a log that a fork descends from. It may be deleted.
type Ancestor struct {
	Log  LogID
	Name string
}

// SharedExtent is the range [First, End) of a fork's LSNs that another log stored under one
// attachment. End may lie inside a batch.
type SharedExtent struct {
	Log        LogID
	Epoch      Epoch
	Attachment Attachment
	First, End LSN
	Key        KeyID // of that log; zero unless it is encrypted
}

// From returns the shared extents that end after lsn. f may be nil.
func (f *Fork) From(lsn LSN) []SharedExtent {
	if f == nil {
		return nil
	}
	return f.Shared[sort.Search(len(f.Shared), func(i int) bool { return f.Shared[i].End > lsn }):]
}

// Trimmed returns the fork without the shared extents that lie wholly below first. f may be nil.
func (f *Fork) Trimmed(first LSN) *Fork {
	left := f.From(first)
	if f == nil || len(left) == len(f.Shared) {
		return f
	}
	next := *f
	next.Shared = append([]SharedExtent(nil), left...)
	return &next
}

// Start returns the LSN of a log's first own entry: 1 if f is nil.
func (f *Fork) Start() LSN {
	if f == nil {
		return 1
	}
	return f.At
}

// Equal reports whether two forks, which may be nil, say the same.
func (f *Fork) Equal(o *Fork) bool {
	if f == nil || o == nil {
		return f == o
	}
	return f.At == o.At && f.Time == o.Time && slices.Equal(f.Ancestors, o.Ancestors) && slices.Equal(f.Shared, o.Shared)
}

// Len is at least the size of f in a directory; 0 if f is nil.
func (f *Fork) Len() int {
	if f == nil {
		return 0
	}
	return 64 + len(f.Ancestors)*(nameBytesMax+12) + len(f.Shared)*62
}

// CopyFor returns a copy of a stored batch of the log from that verifies as one of the log to.
// The copy of a damaged batch is damaged too.
func (b Batch) CopyFor(from, to LogID) Batch { return b.CopyInto(nil, from, to) }

// CopyInto is CopyFor, but puts the copy into buf if it fits its capacity.
func (b Batch) CopyInto(buf []byte, from, to LogID) Batch {
	c := Batch{slices.Clip(append(buf[:0], b.b...))}
	le.PutUint32(c.b[offBatchStampSum:], le.Uint32(b.b[offBatchStampSum:])^b.stampSum(from)^b.stampSum(to))
	return c
}

// The fewest bytes of a fork, an ancestor and a shared extent in a directory.
const (
	forkMin         = 5
	ancestorMin     = 2
	sharedExtentMin = 5
)

func (d *Directory) forks() (n int) {
	for _, a := range d.Attached {
		if a.Fork != nil {
			n++
		}
	}
	return n
}

func (d *Directory) appendForks(dst []byte) []byte {
	dst = appendUvarint(dst, uint64(d.forks()))
	for i, a := range d.Attached {
		f := a.Fork
		if f == nil {
			continue
		}
		dst = appendMicros(appendUvarint(appendUvarint(dst, uint64(i)), uint64(f.At)), f.Time)
		dst = appendUvarint(dst, uint64(len(f.Ancestors)))
		for _, x := range f.Ancestors {
			dst = appendBytes(appendUvarint(dst, uint64(x.Log)), x.Name)
		}
		dst = appendUvarint(dst, uint64(len(f.Shared)))
		for _, x := range f.Shared {
			for _, n := range [...]uint64{uint64(x.Log), uint64(x.Epoch), uint64(x.Attachment), uint64(x.First), uint64(x.End)} {
				dst = appendUvarint(dst, n)
			}
		}
	}
	return dst
}

func (d *Directory) decodeForks(c *cursor) {
	var next uint64
	for range c.items(forkMin) {
		i := c.uvarint()
		f := &Fork{At: LSN(c.uvarint()), Time: c.micros()}
		for range c.count(ancestorMin) {
			f.Ancestors = append(f.Ancestors, Ancestor{LogID(c.uvarint()), c.string(nameBytesMax)})
		}
		for range c.count(sharedExtentMin) {
			f.Shared = append(f.Shared, SharedExtent{
				Log: LogID(c.uvarint()), Epoch: Epoch(c.uvarint()), Attachment: Attachment(c.uvarint()), First: LSN(c.uvarint()), End: LSN(c.uvarint()),
			})
		}
		if c.err != nil {
			return
		}
		if i < next || i >= uint64(len(d.Attached)) || !f.Valid() {
			c.fail("the fork of attach record %d is out of order or range", i)
			return
		}
		d.Attached[i].Fork, next = f, i+1
	}
}

// Valid reports whether f has a source, and shared extents that ascend without a hole up to At.
func (f *Fork) Valid() bool {
	end := f.At
	for i, x := range slices.Backward(f.Shared) {
		if x.End != end || x.First >= end || i > 0 && f.Shared[i-1].Attachment >= x.Attachment {
			return false
		}
		end = x.First
	}
	return end > 0 && len(f.Ancestors) > 0
}
