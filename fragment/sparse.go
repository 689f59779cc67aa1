package fragment

import (
	"encoding/binary"
	"math"
	"slices"
)

const (
	// batchVersionSparse is the version of a sparse batch; docs/internals/format/batches.md, "Sparse batches".
	batchVersionSparse = 3
	offBatchSpan       = offBatchFirstSeq

	// SparseBytesMax bounds a sparse batch, encoded or raw. The largest Kafka record fits as an entry.
	SparseBytesMax = KafkaRawBytesMax + 4<<20
	// sparseEntryMin is the size of the smallest entry with its LSN and time.
	sparseEntryMin = 3
	// sparseHeadersMax allows for the headers that hold a Kafka record's other fields.
	sparseHeadersMax = kafkaHeadersMax + 3
)

// Sparse reports whether the batch has entries for only some of the LSNs [From, To), or for none.
// The others were removed on purpose, and the checksums vouch for that. Entries.LSN and Entries.Time
// describe each entry, and the batch's Time is that of the last. An entry may exceed EntryBytesMax
// and HeaderBytesMax, and the batch BatchEntriesMax.
func (b Batch) Sparse() bool { return b.b[offBatchVersion] == batchVersionSparse }

// SparseBuilder collects entries into a sparse batch. Not safe for concurrent use.
type SparseBuilder struct {
	buf        []byte
	from, next LSN
	time       Micros
	count      int
}

// Reset begins an empty batch at an LSN. It must precede the other methods.
func (s *SparseBuilder) Reset(from LSN) {
	if cap(s.buf) > BatchBytesTarget {
		s.buf = nil
	}
	*s = SparseBuilder{buf: append(s.buf[:0], make([]byte, batchHeaderLen)...), from: from, next: from}
}

// Len is the size of the batch so far, before compression.
func (s *SparseBuilder) Len() int { return len(s.buf) }

// Count is the number of entries so far.
func (s *SparseBuilder) Count() int { return s.count }

// Add copies an entry of another batch. LSNs must ascend, and Len must not exceed BatchBytesTarget yet.
func (s *SparseBuilder) Add(lsn LSN, t Micros, e Entry) {
	s.buf = binary.AppendUvarint(binary.AppendUvarint(s.buf, uint64(lsn-s.next)), zigzag(int64(t-s.time)))
	s.buf = append(appendEntryHead(s.buf, e.Headers, len(e.Data)), e.Data...)
	s.next, s.time = lsn+1, t
	s.count++
}

// Finish returns the batch that ends before to, stamped for a log, and begins the next one there.
// Of m it takes Codec and KafkaCodec.
func (s *SparseBuilder) Finish(log LogID, to LSN, m BatchMeta) Batch {
	buf, raw := s.buf, s.buf[batchHeaderLen:]
	if m.Codec != CodecNone {
		buf = m.Codec.compress(make([]byte, batchHeaderLen, batchHeaderLen+min(len(raw), BatchBytesTarget)/2), raw)
	}
	if len(buf) >= len(s.buf) {
		buf = s.buf
		m.Codec = CodecNone
		if cap(buf) <= BatchBytesTarget { // Reset keeps it
			buf = slices.Clone(buf)
		}
	}
	copy(buf, batchMagic)
	buf[offBatchVersion] = batchVersionSparse
	buf[offBatchCodec] = byte(m.Codec)
	buf[offBatchOptional] = m.KafkaCodec & optionalKafkaCodec
	le.PutUint32(buf[offBatchLength:], uint32(len(buf)))
	le.PutUint16(buf[offBatchHeaderLen:], batchHeaderLen)
	le.PutUint32(buf[offBatchCount:], uint32(s.count))
	le.PutUint32(buf[offBatchRawLength:], uint32(len(raw)))
	le.PutUint64(buf[offBatchSpan:], uint64(to-s.from))
	le.PutUint32(buf[offBatchPayloadSum:], payloadSum(buf, batchHeaderLen))
	b := Batch{slices.Clip(buf)}
	b.Stamp(Stamp{Log: log, From: s.from, Time: s.time})
	s.Reset(to)
	return b
}

// sparseCountMax returns how many entries the header of a sparse batch allows.
func sparseCountMax(header []byte) (uint32, error) {
	span := le.Uint64(header[offBatchSpan:])
	if span == 0 || span > math.MaxInt64 {
		return 0, corrupt(offBatchSpan, "batch: it spans %d LSNs", span)
	}
	return uint32(min(span, uint64(le.Uint32(header[offBatchRawLength:])/sparseEntryMin))), nil
}

// takePosition consumes the LSN and the time in front of an entry of a sparse batch.
func (e *Entries) takePosition() bool {
	skipped, raw, _ := cutUvarint(e.raw)
	later, raw, ok := cutUvarint(raw)
	if !ok || skipped >= uint64(e.to-e.next) {
		e.fail("the position of an entry is cut off, or lies outside of LSNs [%d, %d)", e.next, e.to)
		return false
	}
	e.raw = raw
	e.next += LSN(skipped) + 1
	e.time += Micros(unzigzag(later))
	return true
}
