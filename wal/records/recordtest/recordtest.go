// Package recordtest writes and reads Kafka record batches for tests. It shares no code with
// package records: kmsg does the encoding.
package recordtest

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Record is one record. Nil is null.
type Record struct {
	Offset     int64 // Encode ignores it
	Time       int64
	Key, Value []byte
	Headers    []kmsg.Header
}

// Values returns records that have only values.
func Values(values ...string) []Record {
	all := make([]Record, len(values))
	for i, v := range values {
		all[i].Value = []byte(v)
	}
	return all
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Batch returns the header of a batch without a producer, and its compressed records.
func Batch(codec int16, records ...Record) *kmsg.RecordBatch {
	b := &kmsg.RecordBatch{
		PartitionLeaderEpoch: -1, Magic: 2, Attributes: codec, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1,
		LastOffsetDelta: int32(len(records) - 1), NumRecords: int32(len(records)), FirstTimestamp: records[0].Time,
	}
	for i, r := range records {
		x := kmsg.Record{TimestampDelta64: r.Time - b.FirstTimestamp, OffsetDelta: int32(i), Key: r.Key, Value: r.Value, Headers: r.Headers}
		x.Length = int32(len(x.AppendTo(nil)) - 1)
		b.Records, b.MaxTimestamp = x.AppendTo(b.Records), max(b.MaxTimestamp, r.Time)
	}
	b.Records = Compress(codec, b.Records)
	return b
}

// Seal encodes a batch with the right length and checksum.
func Seal(b *kmsg.RecordBatch) []byte {
	b.Length = int32(49 + len(b.Records))
	out := b.AppendTo(nil)
	binary.BigEndian.PutUint32(out[17:], crc32.Checksum(out[21:], castagnoli))
	return out
}

// Encode returns a batch without a producer.
func Encode(codec int16, records ...Record) []byte { return Seal(Batch(codec, records...)) }

// Compress compresses by Kafka's number of a codec.
func Compress(codec int16, raw []byte) []byte {
	var out bytes.Buffer
	var w io.WriteCloser
	var err error
	switch codec {
	case 1:
		w, err = gzip.NewWriterLevel(&out, gzip.BestSpeed)
	case 2:
		return snappy.Encode(nil, raw)
	case 3:
		w = lz4.NewWriter(&out)
	case 4:
		w, err = zstd.NewWriter(&out, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest))
	default:
		return raw
	}
	if err == nil {
		_, err = w.Write(raw)
		err = errors.Join(err, w.Close())
	}
	if err != nil {
		panic(err) // the options are constants, and the buffer takes everything
	}
	return out.Bytes()
}

func decompress(codec int16, b []byte) ([]byte, error) {
	switch codec {
	case 1:
		r, err := gzip.NewReader(bytes.NewReader(b))
		if err != nil {
			return nil, err
		}
		return io.ReadAll(r)
	case 2:
		return unsnappy(b)
	case 3:
		return io.ReadAll(lz4.NewReader(bytes.NewReader(b)))
	case 4:
		r, err := zstd.NewReader(bytes.NewReader(b), zstd.WithDecoderConcurrency(1))
		if err != nil {
			return nil, err
		}
		defer r.Close()
		return io.ReadAll(r)
	}
	return b, nil
}

// unsnappy reads one block, or the framing of snappy-java.
func unsnappy(b []byte) (raw []byte, _ error) {
	b, framed := bytes.CutPrefix(b, []byte("\x82SNAPPY\x00\x00\x00\x00\x01\x00\x00\x00\x01"))
	if !framed {
		return snappy.DecodeStrict(nil, b)
	}
	for len(b) > 0 {
		end := 4 + binary.BigEndian.Uint32(b)
		block, err := snappy.DecodeStrict(nil, b[4:end])
		if err != nil {
			return nil, err
		}
		raw, b = append(raw, block...), b[end:]
	}
	return raw, nil
}

// Decode returns the records of consecutive batches, and the attributes of each batch.
func Decode(data []byte) (records []Record, attributes []int16, err error) {
	for len(data) > 0 {
		var b kmsg.RecordBatch
		if err := b.ReadFrom(data); err != nil {
			return nil, nil, err
		}
		size := 12 + int(b.Length)
		if uint32(b.CRC) != crc32.Checksum(data[21:size], castagnoli) || b.Magic != 2 || b.NumRecords < 1 {
			return nil, nil, fmt.Errorf("the batch at offset %d has a wrong header", b.FirstOffset)
		}
		raw, err := decompress(b.Attributes&7, b.Records)
		if err != nil {
			return nil, nil, err
		}
		for range b.NumRecords {
			length, n := binary.Varint(raw)
			var x kmsg.Record
			if err := x.ReadFrom(raw[:n+int(length)]); err != nil {
				return nil, nil, err
			}
			r := Record{Offset: b.FirstOffset + int64(x.OffsetDelta), Time: b.FirstTimestamp + x.TimestampDelta64, Key: x.Key, Value: x.Value}
			if b.Attributes&8 != 0 { // the append time
				r.Time = b.MaxTimestamp
			}
			if len(x.Headers) > 0 {
				r.Headers = x.Headers
			}
			records, raw = append(records, r), raw[n+int(length):]
		}
		if last := records[len(records)-1].Offset; last != b.FirstOffset+int64(b.LastOffsetDelta) {
			return nil, nil, fmt.Errorf("the batch at offset %d ends at %d, and its last delta is %d", b.FirstOffset, last, b.LastOffsetDelta)
		}
		if len(raw) > 0 {
			return nil, nil, fmt.Errorf("%d bytes follow the records of the batch at offset %d", len(raw), b.FirstOffset)
		}
		data, attributes = data[size:], append(attributes, b.Attributes)
	}
	return records, attributes, nil
}

// Awkward returns records with null, empty, repeated and reserved fields, and their offsets from 0.
func Awkward() []Record {
	empty, x := []byte{}, []byte("x")
	all := []Record{
		{Time: 1_700_000_000_000, Key: []byte("key"), Value: []byte("value")},
		{Time: 5},
		{Time: -1, Key: empty, Value: empty},
		{Time: 1<<63 - 1, Key: []byte{0, 0xff}, Value: bytes.Repeat([]byte("long "), 20_000)},
		{Value: x, Headers: []kmsg.Header{{Key: "a", Value: x}, {Key: "a"}, {Key: "", Value: empty}, {Key: "a", Value: x}, {Key: "\xff"}}},
		{Headers: []kmsg.Header{{Key: "kafka.key", Value: x}, {Key: "kafka.time", Value: []byte("7")}, {Key: "kafka.kafka.y"}, {Key: "kafka.", Value: x}}},
		{Value: empty, Headers: []kmsg.Header{{Key: "kafka.null", Value: []byte("value")}}},
	}
	for i := range all {
		all[i].Offset = int64(i)
	}
	return all
}
