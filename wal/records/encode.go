package records

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"math"
	"math/bits"
	"strconv"
	"strings"

	"github.com/wpd-io/wpd/fragment"
)

// record is an entry as a consumer sees it. A nil key or value is null.
type record struct {
	key, value []byte
	time       int64
	timed      bool // time is the producer's
	headers    []fragment.Header
}

// recordOf takes over e.Headers. Any client of wpd can write reserved headers, so one that does
// not have its form, or is repeated, stays an ordinary header: nothing is dropped.
func recordOf(e fragment.Entry, appended int64) record {
	r := record{value: notNull(e.Data), time: appended, headers: e.Headers[:0]}
	for i, h := range e.Headers {
		h.Value = notNull(h.Value)
		switch {
		case !strings.HasPrefix(h.Key, reserved):
		case h.Key == keyHeader && r.key == nil:
			r.key = h.Value
			continue
		case h.Key == timeHeader && !r.timed:
			if t, err := strconv.ParseInt(string(h.Value), 10, 64); err == nil {
				r.time, r.timed = t, true
				continue
			}
		case h.Key == nullHeader && i == len(e.Headers)-1:
			if r.nulls(h.Value, false) {
				r.nulls(h.Value, true)
				continue
			}
		case strings.HasPrefix(h.Key, reserved+reserved):
			h.Key = h.Key[len(reserved):]
		}
		r.headers = append(r.headers, h)
	}
	return r
}

func notNull(b []byte) []byte {
	if b == nil {
		return []byte{}
	}
	return b
}

// nulls reports whether a list names only empty fields. With apply, it makes them null.
func (r *record) nulls(list []byte, apply bool) bool {
	for item := range bytes.SplitSeq(list, []byte{','}) {
		field := &r.value
		if string(item) != nullValue {
			i, err := strconv.Atoi(string(item))
			if err != nil || i < 0 || i >= len(r.headers) {
				return false
			}
			field = &r.headers[i].Value
		}
		if len(*field) > 0 {
			return false
		}
		if apply {
			*field = nil
		}
	}
	return true
}

func varintLen(v int64) int { return (bits.Len64(uint64(v<<1^v>>63)|1) + 6) / 7 }

// bytesLen also holds for null, whose length of -1 takes one byte.
func bytesLen(n int) int { return varintLen(int64(n)) + n }

func appendBytes(dst, b []byte) []byte {
	if b == nil {
		return binary.AppendVarint(dst, -1)
	}
	return append(binary.AppendVarint(dst, int64(len(b))), b...)
}

// size leaves out the length in front of the record.
func (r *record) size(baseTime int64, delta int) int {
	n := 1 + varintLen(r.time-baseTime) + varintLen(int64(delta)) + bytesLen(len(r.key)) + bytesLen(len(r.value)) + varintLen(int64(len(r.headers)))
	for _, h := range r.headers {
		n += bytesLen(len(h.Key)) + bytesLen(len(h.Value))
	}
	return n
}

func (r *record) append(dst []byte, size int, baseTime int64, delta int) []byte {
	dst = append(binary.AppendVarint(dst, int64(size)), 0)
	dst = binary.AppendVarint(binary.AppendVarint(dst, r.time-baseTime), int64(delta))
	dst = appendBytes(appendBytes(dst, r.key), r.value)
	dst = binary.AppendVarint(dst, int64(len(r.headers)))
	for _, h := range r.headers {
		dst = append(binary.AppendVarint(dst, int64(len(h.Key))), h.Key...)
		dst = appendBytes(dst, h.Value)
	}
	return dst
}

// Range is the entries [From, To) of a stored batch, which must cover them.
type Range struct {
	Batch    fragment.Batch
	From, To fragment.LSN
	// HidesValues makes Append leave out the chunks of large values, and end before a final entry.
	HidesValues bool
}

// each calls f with the records of a range, until it returns false. f must not keep their headers.
func (g Range) each(f func(fragment.LSN, record) bool) error {
	entries, err := g.Batch.Entries()
	if err != nil {
		return err
	}
	var headers []fragment.Header
	for {
		e, ok := entries.NextInto(headers[:0])
		if !ok {
			return entries.Err()
		}
		if cap(e.Headers) > cap(headers) {
			headers = e.Headers
		}
		if lsn := entries.LSN(); lsn >= g.To || lsn >= g.From && !f(lsn, recordOf(e, int64(entries.Time()/1000))) {
			return nil
		}
	}
}

// Times calls f with the timestamp of each record, until it returns false.
func (g Range) Times(f func(lsn fragment.LSN, millis int64) bool) error {
	return g.each(func(lsn fragment.LSN, r record) bool { return f(lsn, r.time) })
}

// Codec returns the compression that the producer chose. A consumer may lack all others.
func (g Range) Codec() Codec {
	if c := Codec(g.Batch.KafkaCodec()); c <= Zstd {
		return c
	}
	return None
}

// SizeHint is about how many bytes Append adds for the whole batch.
func (g Range) SizeHint(codec Codec) int {
	if g.Batch.Sparse() && g.Batch.RawLen() <= BytesMax { // each record may need a batch of its own
		return g.Batch.RawLen() + (headerLen+12)*g.Batch.Count()
	}
	if codec != None {
		return g.Batch.Len() + g.Batch.Len()/4
	}
	return headerLen + g.Batch.RawLen() + 12*g.Batch.Count()
}

// Append adds the records to dst, and returns the LSN at which the rest begins. They end before they
// would exceed room bytes without compression, but the first is always added. They make one record
// batch, unless the stored batch is sparse. With HidesValues, a range that begins with a final entry
// gives a *largevalue.UnexpectedError.
func (g Range) Append(dst []byte, codec Codec, room int) (_ []byte, next fragment.LSN, err error) {
	w := batchWriter{dst: dst, codec: codec, sparse: g.Batch.Sparse()}
	if codec != None {
		w.coders = idleCoders.Get().(*coders)
		defer w.coders.release()
	}
	next = g.To
	var hidden hiddenValues
	err = g.each(func(lsn fragment.LSN, r record) bool {
		if g.HidesValues && len(r.headers) > 0 && hidden.takes(lsn, r.headers) {
			return hidden.refusal == nil
		}
		if w.count > 0 && !w.takes(lsn, &r) {
			w.finish()
		}
		if !w.add(lsn, &r, room) {
			next = w.last + 1 // where the consumer goes on
			return false
		}
		return w.err == nil
	})
	if w.count > 0 {
		w.finish()
	}
	if err = cmp.Or(err, w.err); err != nil {
		return dst, g.From, err
	}
	switch {
	case hidden.last <= w.last:
		return w.dst, next, nil
	case w.bytes > 0:
		return w.dst, w.last + 1, nil
	case hidden.lastChunk != 0: // only a marker moves a consumer past offsets without a record
		return AppendMarker(dst, hidden.lastChunk, g.Batch.Time(), true), hidden.lastChunk + 1, nil
	}
	return dst, g.From, hidden.refusal
}

// compressBytesMin is the size below which a part of a sparse batch is not worth compressing.
const compressBytesMin = 512

// batchWriter encodes record batches.
type batchWriter struct {
	dst        []byte
	codec      Codec
	coders     *coders // holds the open batch's records; nil: dst does
	sparse     bool
	attributes uint16 // of an uncompressed batch
	bytes      int    // of all batches, without compression
	err        error

	// Of the open batch.
	start, count      int
	first, last       fragment.LSN
	baseTime, maxTime int64
	timed             bool
}

// takes reports whether a record can join the open batch. The records of a sparse batch were appended
// apart, but a record batch has one timestamp type and one append time. Its offset deltas have 32
// bits, and so have its timestamp deltas in some clients.
func (w *batchWriter) takes(lsn fragment.LSN, r *record) bool {
	later := r.time - w.baseTime
	return !w.sparse || lsn-w.first < math.MaxInt32 && r.timed == w.timed && (later == 0 || r.timed && later == int64(int32(later)))
}

// add reports whether the record has fitted.
func (w *batchWriter) add(lsn fragment.LSN, r *record, room int) bool {
	header := 0
	if w.count == 0 {
		header = headerLen
		w.start = len(w.dst)
		w.first = lsn
		w.baseTime = r.time
		w.maxTime = r.time
		w.timed = false
	}
	delta := int(lsn - w.first)
	size := r.size(w.baseTime, delta)
	if w.bytes > 0 && w.bytes+header+bytesLen(size) > room {
		return false
	}
	w.dst = append(w.dst, make([]byte, header)...)
	body := &w.dst
	if w.coders != nil {
		body = &w.coders.raw
		if w.count == 0 {
			*body = (*body)[:0]
		}
	}
	*body = r.append(*body, size, w.baseTime, delta)
	w.bytes += header + bytesLen(size)
	w.count++
	w.last = lsn
	w.maxTime = max(w.maxTime, r.time)
	w.timed = w.timed || r.timed
	return true
}

// finish compresses the open batch, and fills in its header.
func (w *batchWriter) finish() {
	attributes := w.attributes
	switch {
	case w.coders == nil:
	case w.sparse && len(w.coders.raw) < compressBytesMin:
		w.dst = append(w.dst, w.coders.raw...)
	default:
		compressed, err := w.coders.compress(w.codec, w.codec.fastest(), w.dst, w.coders.raw)
		if err != nil {
			w.err = err
			return
		}
		w.dst, attributes = compressed, uint16(w.codec)
	}
	if !w.timed {
		attributes |= appendTimeBit
	}
	h := w.dst[w.start:]
	be.PutUint64(h, uint64(w.first-1))
	be.PutUint32(h[offLength:], uint32(len(h)-offLeaderEpoch))
	be.PutUint32(h[offLeaderEpoch:], math.MaxUint32) // -1: none
	h[offMagic] = magic
	be.PutUint16(h[offAttributes:], attributes)
	be.PutUint32(h[offLastDelta:], uint32(w.last-w.first))
	be.PutUint64(h[offBaseTime:], uint64(w.baseTime))
	be.PutUint64(h[offMaxTime:], uint64(w.maxTime))
	for i := offProducer; i < offCount; i++ {
		h[i] = 0xff // -1 for the producer, its epoch and the sequence
	}
	be.PutUint32(h[offCount:], uint32(w.count))
	be.PutUint32(h[offChecksum:], crc32.Checksum(h[offAttributes:], castagnoli))
	w.count = 0
}
