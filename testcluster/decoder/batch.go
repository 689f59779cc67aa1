package decoder

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
)

type (
	// Batch is some entries of one producer, with LSNs from LSN on.
	Batch struct {
		LSN                           uint64
		Time                          int64
		Count                         uint32
		Producer, ProducerEpoch       uint64
		FirstSequence, LowestSequence uint64
		Generation                    uint64
		Entries                       []Entry
	}
	// Entry is one entry.
	Entry struct {
		LSN       uint64
		Time      int64 // of its batch
		Headers   []Header
		Data      []byte
		Encrypted bool // its key was not given, so it has no headers and data
		Txn       Membership
	}
	// Header is a header of an entry.
	Header struct {
		Key   string
		Value []byte
	}
)

// rawMax is the most that the entries of a batch ever take.
const rawMax = 8<<20 + 64<<10

// batches reads those of a slice, and holds them against what the directory says.
func (s *Slice) batches(b []byte, epoch uint64, keys Keys) {
	next, sum, points := s.First, uint32(0), s.Points
	for at := uint64(0); at < uint64(len(b)); {
		batch := b[at:]
		length, header := u32(batch[8:]), u16(batch[12:])
		batch = batch[:length]
		must(string(batch[:4]) == "WPDb" && (batch[4] == 1 || batch[4] == 2 && batch[5] == 3 || batch[4] == 3) && batch[6] == 0 && u16(batch[14:]) == 0, "batch")
		checksums(batch, header, s.Log)
		must(u64(batch[24:]) == next && u64(batch[40:]) == epoch && u64(batch[48:]) == s.Attachment, "a batch of another place")
		if len(points) > 0 && points[0] == (Point{next, at}) {
			points = points[1:]
		}
		sum = crc32.Update(sum, castagnoli, batch[:header])
		x := Batch{
			LSN: next, Time: int64(u64(batch[32:])), Count: u32(batch[56:]), Producer: u64(batch[64:]), ProducerEpoch: u64(batch[72:]),
			FirstSequence: u64(batch[80:]), LowestSequence: u64(batch[88:]), Generation: u64(batch[96:]),
		}
		x.open(batch, int(header), s.Log, keys)
		x.join(batch[7])
		s.Batches = append(s.Batches, x)
		next += span(batch)
		at += uint64(length)
	}
	must(next == s.First+s.Count && sum == s.Sum && len(points) == 0, "slice")
}

// open reads the entries of a batch of a log.
func (b *Batch) open(batch []byte, header int, log uint64, keys Keys) {
	kafka, most := batch[4] == 2, uint32(1000)
	if kafka {
		most = min(min(u32(batch[60:]), 64<<20)/7, 64*uint32(len(batch)))
	}
	isSparse := batch[4] == 3
	must(isSparse || b.Count >= 1 && b.Count <= most, "%d entries", b.Count)
	more, entries := batch[104:header], batch[header:]
	if encrypted(batch[:header]) {
		var key []byte
		if keys != nil {
			key = keys([16]byte(batch[106:]))
		}
		if key == nil && uint64(b.Count) < span(batch) {
			return // the LSNs of its entries are encrypted too
		}
		if key == nil {
			for i := range uint64(b.Count) {
				b.Entries = append(b.Entries, Entry{LSN: b.LSN + i, Time: b.Time, Encrypted: true})
			}
			return
		}
		more, entries = decrypt(batch, log, keyVersion(batch, key))
	}
	extensions(more)
	if isSparse {
		b.sparseEntries(batch[:104], entries)
		return
	}
	if kafka {
		b.records(batch[:104], entries)
		return
	}
	b.entries(decompress(batch[5], u32(batch[60:]), rawMax, entries))
}

// extensions skips a producer's: none is defined.
func extensions(b []byte) {
	for c := (&cursor{b}); len(c.b) > 0; {
		head := c.take(2)
		must(head[0] < 0x80, "unknown extension %#x", head[0])
		c.take(uint64(head[1]))
	}
}

// The decoder holds a channel, which must not belong to the testing/synctest bubble
// that needs it first; so it is there from the start.
var zstdDecoder, errZstd = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecodeAllCapLimit(true))

// decompress returns the entries of a batch, and allocates no more than they say
// that they need.
func decompress(codec byte, size, most uint32, b []byte) []byte {
	must(size <= most, "entries of %d bytes", size)
	var err error
	switch codec {
	case 0:
	case 1:
		var n int
		n, err = s2.DecodedLen(b)
		must(err == nil && n == int(size), "length of what S2 has compressed")
		b, err = s2.Decode(nil, b)
	case 2:
		must(errZstd == nil, "zstd: %v", errZstd)
		b, err = zstdDecoder.DecodeAll(b, make([]byte, 0, size))
	default:
		must(false, "codec %d", codec)
	}
	must(err == nil && len(b) == int(size), "compressed entries: %v", err)
	return b
}

func (b *Batch) entries(raw []byte) {
	c := &cursor{raw}
	for i := range b.Count {
		b.Entries = append(b.Entries, c.entry(b.LSN+uint64(i), b.Time))
	}
	c.end()
}

func (c *cursor) entry(lsn uint64, time int64) Entry {
	e := Entry{LSN: lsn, Time: time}
	n := c.uvarint()
	if n&1 == 1 {
		block := &cursor{c.bytes()}
		must(len(block.b) > 0, "an empty block of headers")
		for len(block.b) > 0 {
			e.Headers = append(e.Headers, Header{block.text(), block.bytes()})
		}
	}
	e.Data = c.take(n >> 1)
	return e
}

func checksums(batch []byte, header, log uint64) {
	must(crc(batch[header:], batch[:16], batch[56:header]) == u32(batch[16:]), "payload checksum")
	must(crc(binary.LittleEndian.AppendUint64(nil, log), batch[16:20], batch[24:56]) == u32(batch[20:]), "stamp checksum")
}
