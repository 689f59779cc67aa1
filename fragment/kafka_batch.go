package fragment

import (
	"encoding/binary"
	"fmt"
	"math"
)

// The limits of a batch with CodecKafka, in bytes unless said.
const (
	// KafkaBytesMax bounds a Kafka record batch as it is sent. It fits one object.
	KafkaBytesMax = 16_000_000
	// KafkaRawBytesMax bounds its records after decompression.
	KafkaRawBytesMax = 64 << 20

	// kafkaHeadersMax bounds the number of a record's headers. One takes 2 bytes in a record, and 40 in an Entry.
	kafkaHeadersMax = 100_000
	// kafkaRecordsPerByte bounds the records for each stored byte, so that a slice's count fits 32 bits.
	kafkaRecordsPerByte = 64
	// kafkaRecordMin is the size of the smallest record.
	kafkaRecordMin = 7
)

// The layout of the header of a Kafka record batch; docs/internals/format/batches.md, "Kafka batches". All numbers
// are big-endian.
const (
	offKafkaLength      = 8
	offKafkaLeaderEpoch = 12
	offKafkaMagic       = 16
	offKafkaChecksum    = 17
	offKafkaAttributes  = 21
	offKafkaLastDelta   = 23
	offKafkaBaseTime    = 27
	offKafkaMaxTime     = 35
	offKafkaCount       = 57
	kafkaHeaderLen      = 61

	kafkaMagic = 2

	kafkaAppendTime = 0x08 // in the attributes, and in a batch's optional feature bits
)

var be = binary.BigEndian

// KafkaBuilder makes a batch with CodecKafka from a Kafka record batch, without copying that.
type KafkaBuilder struct{ b []byte }

// NewKafkaBuilder returns a builder for a record batch of n bytes.
func NewKafkaBuilder(n int) KafkaBuilder {
	return KafkaBuilder{fresh(batchHeaderLen + n)[:batchHeaderLen+n]}
}

// Bytes returns the memory for the record batch. The caller must fill all of it.
func (k KafkaBuilder) Bytes() []byte { return k.b[batchHeaderLen:] }

// KafkaOptions are the options of KafkaBuilder.Finish.
type KafkaOptions struct {
	// AppendTime gives the records the time of the append in place of the producer's timestamps.
	AppendTime bool
	// Large raises the limit of decompressed records from EntryBytesMax to KafkaRawBytesMax.
	// Finish needs as much memory.
	Large bool
}

// KafkaFindings is what KafkaBuilder.Finish has noticed in valid records.
type KafkaFindings struct {
	// Keyless says that a record has no key.
	Keyless bool
	// Unusual says that some Kafka clients would misread the records, for example because they
	// are in two lz4 frames. The batch can be read with Entries, but must not be stored.
	Unusual bool
}

// Finish decompresses and checks every record, and returns the batch, which may share the builder's
// bytes. It sets the fields of the record batch that a broker decides, and the size of a large zstd
// frame. It does not check the record batch's checksum, but keeps a right one right. After an error
// the bytes are unchanged.
// Errors: *CorruptError, *LimitError.
func (k KafkaBuilder) Finish(o KafkaOptions) (Batch, KafkaFindings, error) {
	body := k.Bytes()
	if len(body) > KafkaBytesMax {
		return Batch{}, KafkaFindings{}, &LimitError{What: "bytes of a batch", Limit: KafkaBytesMax, Value: uint64(len(body))}
	}
	codec, count, err := checkKafkaHeader(body)
	if err != nil {
		return Batch{}, KafkaFindings{}, err
	}
	raw, usual := body[kafkaHeaderLen:], true
	if codec != kafkaNone {
		d := kafkaDecoders.Get().(*kafkaDecoder)
		defer kafkaDecoders.Put(d)
		if raw, usual, err = d.check(codec, raw, o.Large); err != nil {
			return Batch{}, KafkaFindings{}, err
		}
	}
	timeMax, found, err := checkKafkaRecords(raw, count, int64(be.Uint64(body[offKafkaBaseTime:])))
	if err != nil {
		return Batch{}, KafkaFindings{}, err
	}
	if most := kafkaRecordsPerByte * len(body); count > most {
		return Batch{}, KafkaFindings{}, &LimitError{What: fmt.Sprintf("records in a batch of %d bytes", len(body)), Limit: uint64(most), Value: uint64(count)}
	}
	found.Unusual = found.Unusual || !usual
	if codec == kafkaZstd && usual {
		k = k.withZstdSize(len(raw))
		body = k.Bytes()
	}

	attributes, shownTime := codec, timeMax
	if o.AppendTime {
		attributes, shownTime = codec|kafkaAppendTime, 0
	}
	be.PutUint64(body, 0)
	be.PutUint32(body[offKafkaLeaderEpoch:], math.MaxUint32) // -1: none
	if be.Uint16(body[offKafkaAttributes:]) != uint16(attributes) || int64(be.Uint64(body[offKafkaMaxTime:])) != timeMax {
		be.PutUint16(body[offKafkaAttributes:], uint16(attributes))
		be.PutUint64(body[offKafkaMaxTime:], uint64(timeMax))
		be.PutUint32(body[offKafkaChecksum:], Checksum(body[offKafkaAttributes:]))
	}

	b := k.b[:len(k.b):len(k.b)]
	clear(b[:batchHeaderLen])
	copy(b, batchMagic)
	b[offBatchVersion] = batchVersionKafka
	b[offBatchCodec] = byte(CodecKafka)
	b[offBatchOptional] = attributes
	le.PutUint32(b[offBatchLength:], uint32(len(b)))
	le.PutUint16(b[offBatchHeaderLen:], batchHeaderLen)
	le.PutUint32(b[offBatchCount:], uint32(count))
	le.PutUint32(b[offBatchRawLength:], uint32(len(raw)))
	le.PutUint64(b[offBatchRecordTime:], uint64(shownTime))
	le.PutUint32(b[offBatchPayloadSum:], payloadSum(b, batchHeaderLen))
	return Batch{b}, found, nil
}

// checkKafkaHeader returns the compression of a record batch, and the number of its records.
func checkKafkaHeader(b []byte) (codec uint8, count int, _ error) {
	if len(b) < kafkaHeaderLen || b[offKafkaMagic] != kafkaMagic || int64(be.Uint32(b[offKafkaLength:])) != int64(len(b)-offKafkaLeaderEpoch) {
		return 0, 0, corrupt(0, "%d bytes are not exactly one Kafka record batch of format 2", len(b))
	}
	n, last := int32(be.Uint32(b[offKafkaCount:])), int32(be.Uint32(b[offKafkaLastDelta:]))
	if n <= 0 || last != n-1 {
		return 0, 0, corrupt(offKafkaCount, "it has %d records, and its last offset is %d", n, last)
	}
	return b[offKafkaAttributes+1] & optionalKafkaCodec, int(n), nil
}

// checkKafkaRecords returns the largest timestamp of decompressed records.
func checkKafkaRecords(raw []byte, count int, baseTime int64) (timeMax int64, found KafkaFindings, _ error) {
	in := kafkaReader{b: raw}
	timeMax = math.MinInt64
	var r kafkaRecord
	for i := range count {
		if err := in.record(i, &r); err != nil {
			return 0, found, err
		}
		timeMax = max(timeMax, baseTime+r.timeDelta)
		found.Keyless = found.Keyless || r.key.null()
		found.Unusual = found.Unusual || r.offsetDelta != int64(i)
	}
	if in.at < len(raw) {
		return 0, found, corrupt(in.at, "%d bytes follow the last record", len(raw)-in.at)
	}
	found.Unusual = found.Unusual || in.padded
	return timeMax, found, nil
}

// RecordTimeMax returns the largest timestamp among the records of a stamped batch with CodecKafka,
// in milliseconds since 1970. It needs no key. For any other batch, ok is false.
func (b Batch) RecordTimeMax() (millis int64, ok bool) {
	switch {
	case b.Codec() != CodecKafka:
		return 0, false
	case b.b[offBatchOptional]&kafkaAppendTime != 0:
		return int64(b.Time() / 1000), true
	}
	return int64(le.Uint64(b.b[offBatchRecordTime:])), true
}

// KafkaLen is the number of bytes that AppendKafka adds.
func (b Batch) KafkaLen() int { return len(b.b) - b.headerLen() }

// AppendKafka appends the record batch in b to dst, as a Kafka consumer gets it: with the offset
// LSN - 1, and with the append time if the records have that. b must be stamped, have CodecKafka,
// and not be encrypted.
func (b Batch) AppendKafka(dst []byte) []byte {
	start := len(dst)
	dst = append(dst, b.b[b.headerLen():]...)
	body := dst[start:]
	be.PutUint64(body, uint64(b.From()-1))
	if b.b[offBatchOptional]&kafkaAppendTime != 0 {
		be.PutUint64(body[offKafkaMaxTime:], uint64(b.Time()/1000))
		be.PutUint32(body[offKafkaChecksum:], Checksum(body[offKafkaAttributes:]))
	}
	return dst
}
