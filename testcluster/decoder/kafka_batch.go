package decoder

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"io"
	"math"
	"strconv"
	"strings"

	"github.com/klauspost/compress/snappy"
	"github.com/pierrec/lz4/v4"
)

// records reads the body of a batch of version 2. header is the batch's first 104 bytes.
func (b *Batch) records(header, body []byte) {
	be, size := binary.BigEndian, u32(header[60:])
	must(len(body) >= 61 && len(body) <= 16_000_000 && size <= 64<<20, "a Kafka batch of %d bytes, and %d raw", len(body), size)
	must(be.Uint64(body) == 0 && int(be.Uint32(body[8:])) == len(body)-12 && int32(be.Uint32(body[12:])) == -1 && body[16] == 2, "header of a Kafka batch")
	must(be.Uint32(body[17:]) == crc(body[21:]), "checksum of a Kafka batch")
	must(be.Uint16(body[21:]) == uint16(header[7]&15), "attributes of a Kafka batch")
	must(be.Uint32(body[23:]) == b.Count-1 && be.Uint32(body[57:]) == b.Count, "count of a Kafka batch")
	appendTime, largest := header[7]&8 != 0, int64(math.MinInt64)

	all := &cursor{decompressRecords(header[7]&7, size, body[61:])}
	for i := range b.Count {
		c := &cursor{all.take(uint64(all.zigzag()))}
		c.take(1)
		time := int64(be.Uint64(body[27:])) + c.zigzag()
		largest = max(largest, time)
		must(c.zigzag() == int64(i), "offset of record %d", i)
		e := Entry{LSN: b.LSN + uint64(i), Time: b.Time}
		if key, null := c.nullable(); !null {
			e.Headers = append(e.Headers, Header{"kafka.key", key})
		}
		if !appendTime {
			e.Headers = append(e.Headers, Header{"kafka.time", strconv.AppendInt(nil, time, 10)})
		}
		var nulls []string
		var null bool
		if e.Data, null = c.nullable(); null {
			nulls = append(nulls, "value")
		}
		headers := c.zigzag()
		must(headers >= 0 && headers <= 100_000, "%d headers", headers)
		for n := range int(headers) {
			h := Header{Key: string(c.take(uint64(c.zigzag())))}
			if strings.HasPrefix(h.Key, "kafka.") {
				h.Key = "kafka." + h.Key
			}
			if h.Value, null = c.nullable(); null {
				nulls = append(nulls, strconv.Itoa(n))
			}
			e.Headers = append(e.Headers, h)
		}
		if nulls != nil {
			e.Headers = append(e.Headers, Header{"kafka.null", []byte(strings.Join(nulls, ","))})
		}
		c.end()
		b.Entries = append(b.Entries, e)
	}
	all.end()
	must(int64(be.Uint64(body[35:])) == largest, "largest timestamp of a Kafka batch")
	if appendTime {
		largest = 0
	}
	must(int64(u64(header[88:])) == largest, "record time")
}

func (c *cursor) nullable() (b []byte, null bool) {
	n := c.zigzag()
	if n == -1 {
		return c.take(0), true
	}
	return c.take(uint64(n)), false
}

func decompressRecords(compression byte, size uint32, b []byte) (raw []byte) {
	stream := func(r io.Reader, err error) {
		if err == nil {
			raw, err = io.ReadAll(io.LimitReader(r, int64(size)+1))
		}
		must(err == nil, "compressed records: %v", err)
	}
	block := func(b []byte) {
		n, err := snappy.DecodedLen(b)
		must(err == nil && len(raw)+n <= int(size), "length of what Snappy has compressed")
		b, err = snappy.DecodeStrict(nil, b)
		must(err == nil, "Snappy: %v", err)
		raw = append(raw, b...)
	}
	switch rest, framed := bytes.CutPrefix(b, []byte("\x82SNAPPY\x00\x00\x00\x00\x01\x00\x00\x00\x01")); {
	case compression == 0:
		raw = b
	case compression == 1:
		stream(gzip.NewReader(bytes.NewReader(b)))
	case compression == 2 && framed:
		for c := (&cursor{rest}); len(c.b) > 0; {
			block(c.take(uint64(binary.BigEndian.Uint32(c.take(4)))))
		}
	case compression == 2:
		block(b)
	case compression == 3:
		stream(lz4.NewReader(bytes.NewReader(b)), nil)
	default:
		must(compression == 4 && errZstd == nil, "compression %d: %v", compression, errZstd)
		var err error
		raw, err = zstdDecoder.DecodeAll(b, make([]byte, 0, size))
		must(err == nil, "zstd: %v", err)
	}
	must(len(raw) == int(size), "%d bytes of records, want %d", len(raw), size)
	return raw
}
