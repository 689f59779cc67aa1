package fragment

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// The compressions of a Kafka record batch.
const (
	kafkaNone = iota
	kafkaGzip
	kafkaSnappy
	kafkaLZ4
	kafkaZstd
)

// decodeSlack is memory behind the output. With it the decoders use their faster loops, and a
// stream can tell the end of its input from too much of it.
const decodeSlack = 64

const zstdBlockMax = 128 << 10

var errTooLong = errors.New("the output is too long")

// kafkaDecoder is the memory of one decompression. Each part is made on first use.
type kafkaDecoder struct {
	scratch []byte
	in      bytes.Reader
	gzip    gzip.Reader
	lz4     *lz4.Reader
}

var kafkaDecoders = sync.Pool{New: func() any { return new(kafkaDecoder) }}

// kafkaZstdDecoder differs from zstdDecoder in that it takes the large windows of Kafka's producers.
// It decodes in one piece, and so allocates none.
var kafkaZstdDecoder = sync.OnceValues(func() (*zstd.Decoder, error) {
	return zstd.NewReader(nil, zstd.WithDecoderConcurrency(0), zstd.WithDecodeAllCapLimit(true))
})

// check decompresses a producer's records, which are valid until the next call. usual says that
// every Kafka client can decompress them.
func (d *kafkaDecoder) check(codec uint8, b []byte, large bool) (raw []byte, usual bool, err error) {
	limit, dst := EntryBytesMax, d.scratch
	if large {
		limit, dst = KafkaRawBytesMax, fresh(KafkaRawBytesMax+decodeSlack)
	} else if dst == nil {
		d.scratch = fresh(limit + decodeSlack)
		dst = d.scratch
	}
	raw, usual, err = d.decompress(codec, dst, b, true)
	switch {
	case err == errTooLong || err == nil && len(raw) > limit:
		return nil, false, &LimitError{What: "bytes of a batch after decompression", Limit: uint64(limit), Value: uint64(limit + 1)}
	case err != nil:
		return nil, false, corrupt(kafkaHeaderLen, "decompress: %v", err)
	}
	return raw, usual, nil
}

// read decompresses stored records into new memory, and stops soon after n bytes.
func (d *kafkaDecoder) read(codec uint8, b []byte, n int) ([]byte, error) {
	raw, _, err := d.decompress(codec, fresh(n+decodeSlack), b, false)
	if err != nil {
		return nil, corrupt(kafkaHeaderLen, "batch entries, Kafka's compression %d: %v", codec, err)
	}
	return raw, nil
}

// decompress appends to dst, and returns errTooLong if its capacity is too small. usual means
// something only with strict.
func (d *kafkaDecoder) decompress(codec uint8, dst, b []byte, strict bool) (_ []byte, usual bool, err error) {
	d.in.Reset(b)
	defer d.in.Reset(nil)
	switch codec {
	case kafkaGzip:
		members := 0
		for ; err == nil && (members == 0 || d.in.Len() > 0); members++ {
			if err = d.gzip.Reset(&d.in); err == nil {
				d.gzip.Multistream(false)
				dst, err = readInto(dst, &d.gzip)
			}
		}
		return dst, members == 1, err
	case kafkaSnappy:
		return unsnappy(dst, b, strict)
	case kafkaLZ4:
		if d.lz4 == nil {
			d.lz4 = lz4.NewReader(nil)
		}
		d.lz4.Reset(&d.in)
		dst, err = readInto(dst, d.lz4)
		return dst, strict && usualLZ4(b), err
	case kafkaZstd:
		z, err := kafkaZstdDecoder()
		if err != nil {
			return nil, false, err
		}
		out, err := z.DecodeAll(b, dst)
		// If the capacity ends within a block, the library may call that block damaged.
		failedNearCapacity := err != nil && strict && len(out)+zstdBlockMax > cap(dst)
		if errors.Is(err, zstd.ErrDecoderSizeExceeded) || failedNearCapacity {
			err = errTooLong
		}
		return out, strict && usualZstd(b), err
	}
	return nil, false, fmt.Errorf("the compression is %d; want 0 to 4", codec)
}

func readInto(dst []byte, r io.Reader) ([]byte, error) {
	for len(dst) < cap(dst) {
		n, err := r.Read(dst[len(dst):cap(dst)])
		dst = dst[:len(dst)+n]
		if err == io.EOF {
			return dst, nil
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, errTooLong
}

// xerialHeader begins the framing of snappy-java: a magic of 8 bytes, and two version numbers.
const xerialHeader = "\x82SNAPPY\x00\x00\x00\x00\x01\x00\x00\x00\x01"

func isXerial(b []byte) bool { return len(b) >= len(xerialHeader) && string(b[:8]) == xerialHeader[:8] }

func unsnappy(dst, b []byte, strict bool) (_ []byte, usual bool, err error) {
	if !isXerial(b) {
		return snappyBlock(dst, b, strict)
	}
	usual = string(b[:len(xerialHeader)]) == xerialHeader
	for b = b[len(xerialHeader):]; len(b) > 0 && err == nil; {
		if isXerial(b) { // snappy-java reads streams that follow one another
			b, usual = b[len(xerialHeader):], false
			continue
		}
		if len(b) < 4 || int64(be.Uint32(b)) > int64(len(b)-4) {
			return nil, false, io.ErrUnexpectedEOF
		}
		end := 4 + int(be.Uint32(b))
		dst, usual, err = snappyBlock(dst, b[4:end], strict && usual)
		b = b[end:]
	}
	return dst, usual, err
}

// snappyBlock also takes the extensions of S2, which no Kafka client is sure to know.
func snappyBlock(dst, b []byte, strict bool) (_ []byte, usual bool, _ error) {
	n, err := s2.DecodedLen(b)
	if err != nil {
		return nil, false, err
	}
	at := len(dst)
	if n > cap(dst)-at {
		return nil, false, errTooLong
	}
	dst = dst[:at+n]
	if strict {
		if _, err := snappy.DecodeStrict(dst[at:], b); err == nil {
			return dst, true, nil
		}
	}
	_, err = s2.Decode(dst[at:], b)
	return dst, false, err
}

// usualLZ4 reports whether b is exactly one frame of independent blocks, none of them empty.
// Kafka's Java client reads no other.
func usualLZ4(b []byte) bool {
	const (
		magic                                           = 0x184D2204
		independent, blockSums, contentSize, contentSum = 0x20, 0x10, 0x08, 0x04
		uncompressed                                    = 1 << 31
	)
	if len(b) < 7 || le.Uint32(b) != magic || b[4]&independent == 0 {
		return false
	}
	bytesIf := func(flag byte, n int64) int64 {
		if b[4]&flag == 0 {
			return 0
		}
		return n
	}
	for at := 7 + bytesIf(contentSize, 8); at+4 <= int64(len(b)); {
		size := le.Uint32(b[at:])
		if size&^uncompressed == 0 {
			return size == 0 && at+4+bytesIf(contentSum, 4) == int64(len(b))
		}
		at += 4 + int64(size&^uncompressed) + bytesIf(blockSums, 4)
	}
	return false
}

// zstdUnsizedMax is the most that kafka-python decompresses from a frame that does not state its
// size. librdkafka guesses the size, and may give up from a third of its limit for a response on.
const zstdUnsizedMax = 1 << 20

// withZstdSize returns a copy of a record batch whose zstd frame states that it holds n bytes. Java's
// producers leave that out. It returns k if consumers do not need the size, or there is no room for it.
func (k KafkaBuilder) withZstdSize(n int) KafkaBuilder {
	const offDescriptor, sizeFlag, sizeLen = kafkaHeaderLen + 4, 2 << 6, 4
	body := k.Bytes()
	var h zstd.Header
	if n <= zstdUnsizedMax || h.Decode(body[kafkaHeaderLen:]) != nil || h.HasFCS || len(body)+sizeLen > KafkaBytesMax {
		return k
	}
	at := kafkaHeaderLen + h.HeaderSize // the size is the last field of the frame's header
	sized := NewKafkaBuilder(len(body) + sizeLen)
	out := sized.Bytes()
	copy(out, body[:at])
	le.PutUint32(out[at:], uint32(n))
	copy(out[at+sizeLen:], body[at:])
	out[offDescriptor] |= sizeFlag
	be.PutUint32(out[offKafkaLength:], uint32(len(out)-offKafkaLeaderEpoch))
	be.PutUint32(out[offKafkaChecksum:], Checksum(out[offKafkaAttributes:]))
	return sized
}

// usualZstd reports whether b is exactly one frame, with a window that libzstd takes by default.
func usualZstd(b []byte) bool {
	const windowMax, blockRLE = 1 << 27, 1
	var h zstd.Header
	if h.Decode(b) != nil || h.Skippable || h.WindowSize > windowMax {
		return false
	}
	end := len(b)
	if h.HasCheckSum {
		end -= 4
	}
	for at := h.HeaderSize; at+3 <= end; {
		block := int(b[at]) | int(b[at+1])<<8 | int(b[at+2])<<16
		size := block >> 3
		if block>>1&3 == blockRLE {
			size = 1
		}
		at += 3 + size
		if last := block&1 != 0; last {
			return at == end
		}
	}
	return false
}
