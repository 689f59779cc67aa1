package fragment

import "bytes"

// BatchMeta is what a producer says of a batch beside its entries.
type BatchMeta struct {
	Producer      ProducerID
	ProducerEpoch ProducerEpoch
	FirstSeq      uint64
	LowestSeq     uint64 // at most FirstSeq
	Generation    Generation
	Codec         Codec
	// KafkaCodec is the compression that a Kafka producer chose for the entries, by Kafka's
	// number, at most 7. It does not affect how they are stored.
	KafkaCodec uint8
	// DeepPipeline says that InFlightMax or more earlier batches of the producer are not answered yet. The log then
	// remembers InFlightDeepMax of them.
	DeepPipeline bool
}

// BatchBuilder collects entries into a batch. The zero value is ready, with
// default limits. Not safe for concurrent use.
type BatchBuilder struct {
	Limits Limits

	head   []byte   // of an entry, while it is added
	chunks [][]byte // the space for the header, then the entries; scratch
	size   int      // bytes in chunks
	sum    uint32   // checksum of the entries so far
	count  int
	expect int // bytes of entries that Grow has announced
}

// Grow announces that the entries of the next batch will take about n bytes, as encoded. That saves the batch
// a copy. It has no effect once the batch has an entry.
func (b *BatchBuilder) Grow(n int) { b.expect = min(n, b.Limits.BatchBytesMax()) }

// Len is the size of the batch so far, in bytes, before compression; 0
// without entries.
func (b *BatchBuilder) Len() int { return b.size }

// Count is the number of entries so far.
func (b *BatchBuilder) Count() int { return b.count }

// Fits reports whether an entry can still be added to what is there. An empty
// builder takes any entry that is within the limits.
func (b *BatchBuilder) Fits(headers []Header, data []byte) bool {
	if b.count == 0 {
		return true
	}
	return b.count < BatchEntriesMax && b.size+encodedLen(headers, data) <= b.Limits.BatchBytesMax()
}

func encodedLen(headers []Header, data []byte) int {
	n := uvarintLen(len(data)<<1) + len(data)
	if len(headers) > 0 {
		h := headersLen(headers)
		n += uvarintLen(h) + h
	}
	return n
}

// Add appends an entry, copying it. Errors: *LimitError; the builder is then
// as it was.
func (b *BatchBuilder) Add(headers []Header, data []byte) error {
	size := len(data)
	if len(headers) > 0 {
		h := headersLen(headers)
		if h > HeaderBytesMax {
			return &LimitError{What: "entry header bytes", Limit: HeaderBytesMax, Value: uint64(h)}
		}
		size += h
	}
	if most := b.Limits.entryBytesMax(); size > most {
		return &LimitError{What: "entry bytes", Limit: uint64(most), Value: uint64(size)}
	}
	if b.count == BatchEntriesMax {
		return &LimitError{What: "batch entries", Limit: BatchEntriesMax, Value: BatchEntriesMax + 1}
	}
	if n, most := b.size+encodedLen(headers, data), b.Limits.BatchBytesMax(); b.count > 0 && n > most {
		return &LimitError{What: "batch bytes", Limit: uint64(most), Value: uint64(n)}
	}
	if b.count == 0 {
		first := b.firstChunk()[:batchHeaderLen]
		clear(first)
		b.chunks, b.size = append(b.chunks, first), batchHeaderLen
	}
	b.head = appendEntryHead(b.head[:0], headers, len(data))
	b.append(b.head)
	b.append(data)
	b.count++
	return nil
}

func (b *BatchBuilder) firstChunk() []byte {
	if b.expect > 0 {
		return fresh(batchHeaderLen + b.expect)
	}
	return getScratch(0)
}

// append appends bytes.
func (b *BatchBuilder) append(p []byte) {
	for len(p) > 0 {
		last := &b.chunks[len(b.chunks)-1]
		if len(*last) == cap(*last) {
			b.grow()
			continue
		}
		n := min(len(p), cap(*last)-len(*last))
		*last = append(*last, p[:n]...)
		b.sum = checksumAdd(b.sum, p[:n])
		b.size += n
		p = p[n:]
	}
}

// grow makes space. A batch that becomes a large one moves to a chunk that it may
// keep: that copies a quarter of it, once, where join would copy all.
func (b *BatchBuilder) grow() {
	next := getScratch(b.size)
	if cap(next) == BatchBytesTarget && b.size < BatchBytesTarget {
		for _, c := range b.chunks {
			next = append(next, c...)
			putScratch(c)
		}
		b.chunks = b.chunks[:0]
	}
	b.chunks = append(b.chunks, next)
}

// join returns what was collected in one piece, which is the caller's, and gives
// back the chunks. No more than a quarter of the memory is left unused.
func (b *BatchBuilder) join() []byte {
	if whole := b.chunks[0]; len(b.chunks) == 1 && len(whole) >= cap(whole)/4*3 {
		return whole[:len(whole):len(whole)]
	}
	buf := bytes.Join(b.chunks, nil)
	for _, c := range b.chunks {
		putScratch(c)
	}
	return buf
}

// Finish returns the batch, whose bytes are the caller's, and empties the
// builder. It needs at least one entry. A codec that does not make the
// entries smaller is not used.
func (b *BatchBuilder) Finish(m BatchMeta) Batch {
	buf, sum := b.join(), b.sum
	raw := len(buf) - batchHeaderLen
	codec := m.Codec
	if codec != CodecNone {
		packed := codec.compress(make([]byte, batchHeaderLen, batchHeaderLen+raw/2), buf[batchHeaderLen:])
		if len(packed) < len(buf) {
			if cap(packed)-len(packed) > cap(packed)/4 { // a batch is counted by its length
				packed = bytes.Clone(packed)
			}
			buf, sum = packed, checksumAdd(0, packed[batchHeaderLen:])
		} else {
			codec = CodecNone
		}
	}
	copy(buf, batchMagic)
	buf[offBatchVersion] = batchVersion
	buf[offBatchCodec] = byte(codec)
	buf[offBatchOptional] = m.KafkaCodec & optionalKafkaCodec
	if m.DeepPipeline {
		buf[offBatchOptional] |= optionalDeep
	}
	le.PutUint32(buf[offBatchLength:], uint32(len(buf)))
	le.PutUint16(buf[offBatchHeaderLen:], batchHeaderLen)
	le.PutUint32(buf[offBatchCount:], uint32(b.count))
	le.PutUint32(buf[offBatchRawLength:], uint32(raw))
	le.PutUint64(buf[offBatchProducer:], uint64(m.Producer))
	le.PutUint64(buf[offBatchProducerEpoch:], uint64(m.ProducerEpoch))
	le.PutUint64(buf[offBatchFirstSeq:], m.FirstSeq)
	le.PutUint64(buf[offBatchLowestSeq:], m.LowestSeq)
	le.PutUint64(buf[offBatchGeneration:], uint64(m.Generation))
	le.PutUint32(buf[offBatchPayloadSum:], payloadSumEnd(sum, buf, batchHeaderLen))
	*b = BatchBuilder{Limits: b.Limits}
	return Batch{buf}
}
