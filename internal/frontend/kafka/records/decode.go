package records

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// Options are the settings of the topic that a batch is for.
type Options struct {
	Limits     fragment.Limits
	AppendTime bool // the producer's timestamps are not stored
	NeedKeys   bool
}

// Decoded is a record batch as batches of entries. It shares no bytes with its source.
type Decoded struct {
	Batches       []fragment.Batch
	Bytes         int // of Batches
	Producer      int64
	ProducerEpoch int16
	Sequence      int32
}

// KeylessError has the numbers of the first records that lack a needed key. It is ErrInvalid.
type KeylessError []int32

const keylessMax = 100

func (e KeylessError) Error() string {
	return fmt.Sprintf("%v: record %d has no key, and the topic's cleanup.policy is compact", ErrInvalid, e[0])
}

func (KeylessError) Unwrap() error { return ErrInvalid }

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
}

// Compressed reports whether Decode would have to decompress b.
func Compressed(b []byte) bool { return len(b) >= headerLen && b[offAttributes+1]&codecBits != 0 }

// Decode converts the one record batch that a Produce request has for a partition. Errors:
// ErrChecksum, ErrInvalid, ErrCodec, *api.LimitError.
func Decode(b []byte, o Options) (Decoded, error) {
	if err := checkHeader(b); err != nil {
		return Decoded{}, err
	}
	d := decoder{Options: o, codec: Codec(b[offAttributes+1] & codecBits), baseTime: int64(be.Uint64(b[offBaseTime:]))}
	d.out = Decoded{Producer: int64(be.Uint64(b[offProducer:])), ProducerEpoch: int16(be.Uint16(b[offProducerEpoch:])), Sequence: int32(be.Uint32(b[offSequence:]))}
	if d.out.Producer >= 0 && (d.out.ProducerEpoch < 0 || d.out.Sequence < 0) {
		return Decoded{}, invalid("producer %d has epoch %d and sequence %d; want 0 or more", d.out.Producer, d.out.ProducerEpoch, d.out.Sequence)
	}
	in := reader{rest: b[headerLen:]}
	if d.codec != None {
		c := idleCoders.Get().(*coders)
		defer idleCoders.Put(c)
		var err error
		if in.rest, err = c.decompress(d.codec, in.rest); err != nil {
			return Decoded{}, err
		}
	}
	count := int32(be.Uint32(b[offCount:]))
	if d.codec != None {
		// As in Kafka, the topic's limit is for compressed bytes. But the stored codec may compress
		// less than the producer's did; the records are then split as if they were not compressed.
		out, err := d.convert(in, count, fragment.Limits{EntryBytesMax: fragment.EntryBytesMax})
		if !slices.ContainsFunc(out.Batches, func(b fragment.Batch) bool { return b.Len() > o.Limits.BatchBytesMax() }) {
			return out, err
		}
	}
	return d.convert(in, count, o.Limits)
}

// convert works on a copy of the decoder, so it can be repeated.
func (d decoder) convert(in reader, count int32, limits fragment.Limits) (Decoded, error) {
	d.builder.Limits = limits
	for i := range count {
		if err := d.add(i, in.bytes()); err != nil {
			return Decoded{}, fmt.Errorf("record %d: %w", i, err)
		}
	}
	if len(in.rest) > 0 {
		return Decoded{}, invalid("%d bytes follow the last record", len(in.rest))
	}
	if d.keyless != nil {
		return Decoded{}, d.keyless
	}
	d.finish()
	return d.out, nil
}

func checkHeader(b []byte) error {
	switch {
	case len(b) > offMagic && b[offMagic] != magic:
		return invalid("its format is %d; want 2, of Kafka 0.11 and later", b[offMagic])
	case len(b) < headerLen:
		return invalid("it has %d bytes, and a header has %d", len(b), headerLen)
	case int64(be.Uint32(b[offLength:])) != int64(len(b)-offLeaderEpoch):
		return invalid("its length is %d, but %d bytes follow; want exactly one batch", be.Uint32(b[offLength:]), len(b)-offLeaderEpoch)
	}
	if have, want := be.Uint32(b[offChecksum:]), crc32.Checksum(b[offAttributes:], castagnoli); have != want {
		return fmt.Errorf("%w: its checksum is %08x, want %08x", ErrChecksum, have, want)
	}
	if b[offAttributes+1]&txnBits != 0 {
		return invalid("it belongs to a transaction, and wpd has none")
	}
	if count, last := int32(be.Uint32(b[offCount:])), int32(be.Uint32(b[offLastDelta:])); count <= 0 || last != count-1 {
		return invalid("it has %d records, and its last offset is %d", count, last)
	}
	return nil
}

// reader takes the fields of records. After a field that is cut off, it returns zeros.
type reader struct {
	rest []byte
	bad  bool
}

func (r *reader) varint() int64 {
	v, n := binary.Varint(r.rest)
	if n <= 0 {
		r.rest, r.bad = nil, true
		return 0
	}
	r.rest = r.rest[n:]
	return v
}

// bytes returns nil for null.
func (r *reader) bytes() []byte {
	n := r.varint()
	if n < -1 || n > int64(len(r.rest)) {
		r.rest, r.bad = nil, true
	}
	if n < 0 || r.bad {
		return nil
	}
	b := r.rest[:n:n]
	r.rest = r.rest[n:]
	return b
}

type decoder struct {
	Options
	codec    Codec
	baseTime int64
	builder  fragment.BatchBuilder
	finished int // bytes of out.Batches before compression
	out      Decoded
	keyless  KeylessError

	// Used again for each record.
	headers     []fragment.Header
	keys        []string // of the last record's headers; most records repeat them
	time, nulls []byte
	timeOf      int64
}

var errCutOff = invalid("a length or the count of records does not fit the bytes")

func (d *decoder) add(i int32, record []byte) error {
	if len(record) == 0 {
		return errCutOff
	}
	in := reader{rest: record[1:]} // records have no attributes yet
	time := d.baseTime + in.varint()
	in.varint() // the offset: the log assigns it
	key, value := in.bytes(), in.bytes()

	d.headers, d.nulls = d.headers[:0], d.nulls[:0]
	if key != nil {
		d.headers = append(d.headers, fragment.Header{Key: keyHeader, Value: key})
	}
	if !d.AppendTime {
		if d.time == nil || d.timeOf != time {
			d.time, d.timeOf = strconv.AppendInt(d.time[:0], time, 10), time
		}
		d.headers = append(d.headers, fragment.Header{Key: timeHeader, Value: d.time})
	}
	if value == nil {
		d.nulls = append(d.nulls, ","+nullValue...)
	}
	if err := d.addHeaders(&in); err != nil {
		return err
	}
	switch {
	case in.bad || len(in.rest) > 0:
		return errCutOff
	case key == nil && d.NeedKeys:
		if len(d.keyless) < keylessMax {
			d.keyless = append(d.keyless, i)
		}
		return nil
	case len(d.nulls) > 0:
		d.headers = append(d.headers, fragment.Header{Key: nullHeader, Value: d.nulls[1:]})
	}
	if !d.builder.Fits(d.headers, value) {
		d.finish()
	}
	if err := d.builder.Add(d.headers, value); err != nil {
		if l, ok := errors.AsType[*fragment.LimitError](err); ok {
			return &api.LimitError{What: l.What, Limit: l.Limit, Value: l.Value}
		}
		return err
	}
	if n := d.finished + d.builder.Len(); n > fragment.BatchBytesMax {
		return &api.LimitError{What: "bytes of a batch as entries", Limit: fragment.BatchBytesMax, Value: uint64(n)}
	}
	return nil
}

func (d *decoder) addHeaders(in *reader) error {
	count, before := in.varint(), len(in.rest)
	if count < 0 {
		return errCutOff
	}
	for i := 0; int64(i) < count; i++ {
		key, value := in.bytes(), in.bytes()
		if key == nil {
			return invalid("header %d is cut off, or has no key", i)
		}
		// Kafka's lengths are at most twice as long as an entry's. The builder has the exact limit.
		if n := before - len(in.rest); n > 2*fragment.HeaderBytesMax {
			return &api.LimitError{What: "entry header bytes", Limit: fragment.HeaderBytesMax, Value: uint64(n)}
		}
		if i == len(d.keys) {
			d.keys = append(d.keys, "")
		}
		if d.keys[i] != string(key) {
			d.keys[i] = string(key)
		}
		h := fragment.Header{Key: d.keys[i], Value: value}
		if strings.HasPrefix(h.Key, reserved) {
			h.Key = reserved + h.Key
		}
		if d.headers = append(d.headers, h); value == nil {
			d.nulls = strconv.AppendInt(append(d.nulls, ','), int64(i), 10)
		}
	}
	return nil
}

func (d *decoder) finish() {
	d.finished += d.builder.Len()
	b := d.builder.Finish(fragment.BatchMeta{Codec: d.codec.stored(), KafkaCodec: uint8(d.codec)})
	d.out.Batches, d.out.Bytes = append(d.out.Batches, b), d.out.Bytes+b.Len()
}
