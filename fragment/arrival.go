package fragment

import "bytes"

// Arrival sums up the batches of an object, or of a slice, while their bytes come from
// a store: a processor does that up to four times as fast with what it was just given
// than with what it must fetch from memory again, and of a whole fragment its caches
// keep little (BenchmarkArrival). It changes nothing of what is checked. The zero value
// is for a slice, and nil for bytes that were not summed up as they came. Not safe for
// concurrent use.
type Arrival struct {
	first int // where the first batch begins
	seen  []byte
	sums  []arrivedSum // of batches that are all there, and were not decoded yet

	// The batch that is coming.
	at   int
	done int    // up to where its entries are summed up, from at
	sum  uint32 // of them
	over bool   // there is none at at
}

type arrivedSum struct {
	at      int
	payload uint32
}

// NewArrival is for a whole object.
func NewArrival() *Arrival { return &Arrival{first: headLen, at: headLen} }

// See takes note of what is there so far: the same bytes as before, and more. Other
// memory than before begins anew. b must not be changed any more.
func (a *Arrival) See(b []byte) {
	if !a.saw(b) {
		*a = Arrival{first: a.first, at: a.first}
	}
	a.seen = b
	for !a.over && a.sumUp(b[min(a.at, len(b)):]) {
	}
}

// saw says whether b begins with the memory that was seen.
func (a *Arrival) saw(b []byte) bool {
	return len(a.seen) > 0 && len(b) >= len(a.seen) && &a.seen[0] == &b[0]
}

// sumUp goes on with the batch at the start of b, and says whether all of it is there.
func (a *Arrival) sumUp(b []byte) bool {
	if len(b) < batchHeaderLen {
		return false
	}
	headerLen, length := int(le.Uint16(b[offBatchHeaderLen:])), int(le.Uint32(b[offBatchLength:]))
	if !bytes.Equal(b[:4], []byte(batchMagic)) || headerLen < batchHeaderLen || headerLen > length || length > storedKafkaBytesMax {
		a.over = true // the directory begins here, or there is damage: who decodes it sees which
		return false
	}
	if have := min(len(b), length); have > headerLen {
		from := max(a.done, headerLen)
		a.sum, a.done = checksumAdd(a.sum, b[from:have]), have
	}
	if len(b) < length {
		return false
	}
	a.sums = append(a.sums, arrivedSum{a.at, payloadSumEnd(a.sum, b, headerLen)})
	a.at, a.done, a.sum = a.at+length, 0, 0
	return true
}

// payloadSum is that of a batch whose bytes begin at an offset of what was seen.
func (a *Arrival) payloadSum(b Batch, at int) uint32 {
	if a != nil && len(a.sums) > 0 && a.sums[0].at == at {
		sum := a.sums[0].payload
		a.sums = a.sums[1:]
		return sum
	}
	return payloadSum(b.b, b.headerLen())
}

// of returns a if b is what it saw, and else nil.
func (a *Arrival) of(b []byte) *Arrival {
	if a == nil || !a.saw(b) {
		return nil
	}
	return a
}
