package fetch

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/largevalue"
	"github.com/wpd-io/wpd/wal/records"
)

// noTimestamp is the timestamp of a record that has none.
const noTimestamp = -1

// ErrTooLarge says that a batch has more than fragment.KafkaRawBytesMax after decompression.
var ErrTooLarge = errors.New("a batch of the source is too large")

// overLimit also knows how zstd refuses a frame whose header asks for too much memory.
func overLimit(err error) bool {
	return errors.Is(err, kgo.ErrMaxDecompress) || errors.Is(err, zstd.ErrWindowSizeExceeded)
}

func (b Batch) tooLarge() error {
	return fmt.Errorf("%w: the one with offsets %d to %d needs more than the limit of %d MiB to be decompressed", ErrTooLarge, b.First, b.Next-1, fragment.KafkaRawBytesMax>>20)
}

func checkSum(batch []byte) error {
	if have, want := be.Uint32(batch[offChecksum:]), fragment.Checksum(batch[offAttributes:]); have != want {
		return fmt.Errorf("its checksum is %08x, want %08x", have, want)
	}
	return nil
}

// Each calls f with the records of a batch that is not hidden, in order, and ends with the first error.
func (c *Converter) Each(b Batch, f func(records.Record) error) error {
	if b.legacy {
		return c.eachLegacy(b, f)
	}
	raw, err := c.decompress(b)
	if err != nil {
		return err
	}
	return b.eachRecord(raw, f)
}

// EachIfLargeValues is Each, but decodes nothing of a batch that has no part of a large value.
func (c *Converter) EachIfLargeValues(b Batch, f func(records.Record) error) error {
	if b.Hidden || b.legacy { // old messages have no headers
		return nil
	}
	raw, err := c.decompress(b)
	if err != nil || !largevalue.Mentioned(raw) {
		return err
	}
	return b.eachRecord(raw, f)
}

func (c *Converter) decompress(b Batch) ([]byte, error) {
	raw, err := c.decompressor.Decompress(b.bytes[headerLen:], kgo.CompressionCodecType(b.attributes()&codecBits))
	if overLimit(err) {
		return nil, b.tooLarge()
	}
	if err != nil {
		return nil, fmt.Errorf("decompress the source's batch at offset %d: %w", b.First, err)
	}
	return raw, nil
}

func (b Batch) eachRecord(raw []byte, f func(records.Record) error) (err error) {
	next := b.First
	for range b.count() {
		var r records.Record
		if r, raw, err = b.cutRecord(raw); err != nil {
			return fmt.Errorf("the source's batch at offset %d is malformed: %w", b.First, err)
		}
		if r.Offset < next || r.Offset >= b.Next {
			return fmt.Errorf("the source's batch for offsets %d to %d has the offset %d out of order", b.First, b.Next-1, r.Offset)
		}
		next = r.Offset + 1
		if err := f(r); err != nil {
			return err
		}
	}
	return nil
}

// cutRecord does not leave the decoding to kgo, whose time.Time changes timestamps after the year 2262. Producers
// send those when they mistake the unit.
func (b Batch) cutRecord(raw []byte) (_ records.Record, rest []byte, _ error) {
	size, n := binary.Varint(raw)
	if n <= 0 || size < 0 || size > int64(len(raw)-n) {
		return records.Record{}, nil, errors.New("a record is cut off")
	}
	end := n + int(size)
	var in kmsg.Record
	if err := in.ReadFrom(raw[:end]); err != nil {
		return records.Record{}, nil, err
	}
	r := records.Record{Offset: b.First + int64(in.OffsetDelta), Timestamp: b.maxTime(), Key: in.Key, Value: in.Value}
	if b.attributes()&appendTimeBit == 0 {
		r.CreateTime = true
		r.Timestamp = int64(be.Uint64(b.bytes[offBaseTime:])) + in.TimestampDelta64
	}
	for _, h := range in.Headers {
		r.Headers = append(r.Headers, fragment.Header{Key: h.Key, Value: h.Value})
	}
	return r, raw[end:], nil
}

func (c *Converter) eachLegacy(b Batch, f func(records.Record) error) error {
	answer := &kmsg.FetchResponseTopicPartition{RecordBatches: b.bytes}
	decoded, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: b.First}, answer, c.decompressor, nil)
	if overLimit(decoded.Err) {
		return b.tooLarge()
	}
	if decoded.Err != nil {
		return fmt.Errorf("decode the source's messages from offset %d on: %w", b.First, decoded.Err)
	}
	if next < b.Next {
		return fmt.Errorf("the source's message at offset %d cannot be decoded", next)
	}
	for _, in := range decoded.Records {
		r := records.Record{Offset: in.Offset, Timestamp: noTimestamp, CreateTime: in.Attrs.TimestampType() != 1, Key: in.Key, Value: in.Value}
		if in.Attrs.TimestampType() >= 0 {
			r.Timestamp = in.Timestamp.UnixMilli()
		}
		if err := f(r); err != nil {
			return err
		}
	}
	return nil
}
