package blobstore

import (
	"math/bits"
	"sync/atomic"
)

// readSizes predicts how many bytes a read will get. From an object's start, callers often ask for as much as it could
// have. So for each power of two of the length, it keeps a moving average of how much less such reads got.
type readSizes struct{ shortfall [64]atomic.Int64 }

// shortReadBytes is the length up to which reads from an object's start usually look for a small object.
const shortReadBytes = 64 << 10

// newReadSizes expects small objects for short reads, and for those of a whole object.
func newReadSizes() *readSizes {
	s := new(readSizes)
	for class := range bits.Len64(shortReadBytes) + 1 {
		s.shortfall[class].Store(shortfallAll)
	}
	s.shortfall[bits.Len64(ObjectBytesMax+1)].Store(shortfallAll)
	return s
}

// shortfallAll is the shortfall of reads that get nothing. It is a share of their length.
const shortfallAll = 1 << 20

func (s *readSizes) expect(offset, length int64) int64 {
	length = askedBytes(length)
	if offset > 0 {
		return length
	}
	return length - length*s.shortfall[bits.Len64(uint64(length))].Load()/shortfallAll
}

// record notes how many bytes a read got. Of concurrent calls one may be lost, which an average can bear.
func (s *readSizes) record(offset, length, got int64) {
	length = askedBytes(length)
	if offset > 0 || length == 0 {
		return
	}
	mean := &s.shortfall[bits.Len64(uint64(length))]
	shortfall := max(length-got, 0) * shortfallAll / length
	mean.Store((mean.Load() + shortfall) / 2)
}

// askedBytes puts all reads of a whole object into a class of their own.
func askedBytes(length int64) int64 {
	if length >= ObjectBytesMax {
		return ObjectBytesMax + 1
	}
	return length
}
