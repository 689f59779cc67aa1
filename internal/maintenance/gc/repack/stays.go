package repack

import (
	"encoding/binary"
	"iter"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// stayDigest sums up what the policy knew of the logs that need a stay's entries.
type stayDigest struct {
	stayKey
	entries fsm.Range
	at      uint64 // no live row lies before this object
	sum     usesSum
}

// usesSum is a digest of uses. A trim changes only starts. A collision of rest only puts off a compaction.
type usesSum struct {
	starts uint64
	rest   uint32
}

// stayDigests holds digests as varints, in about 20 bytes each. The leader has one for every extent with live entries.
type stayDigests []byte

func (s stayDigests) append(d stayDigest) stayDigests {
	from := uint64(d.entries.From)
	for _, n := range []uint64{uint64(d.log), uint64(d.attachment), from, uint64(d.entries.To) - from, d.at, d.sum.starts - from, uint64(d.sum.rest)} {
		s = binary.AppendUvarint(s, n)
	}
	return s
}

func (s stayDigests) all() iter.Seq[stayDigest] {
	return func(yield func(stayDigest) bool) {
		left := s
		next := func() uint64 {
			n, size := binary.Uvarint(left)
			left = left[size:]
			return n
		}
		for len(left) > 0 {
			var d stayDigest
			d.log = fragment.LogID(next())
			d.attachment = fragment.Attachment(next())
			from := next()
			d.entries = fsm.Range{From: fragment.LSN(from), To: fragment.LSN(from + next())}
			d.at = next()
			d.sum.starts = from + next()
			d.sum.rest = uint32(next())
			if !yield(d) {
				return
			}
		}
	}
}
