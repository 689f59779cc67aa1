package indexstore

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"sort"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/checked"
)

// Root lists the blocks of an index. It is not changed once it is made.
type Root struct {
	Cluster   fragment.ClusterID
	Epoch     fragment.Epoch
	From, To  uint64
	Compacted bool
	Rows      []Part
	// States is empty if no log has producers, and in a compacted cut that another compacted cut follows.
	States []Part
}

// Part is an object that consists of blocks, at least one.
type Part struct {
	ID     checked.PartID
	Blocks []Block
}

// Block is a range of a part. Its bytes are an index object of their own.
type Block struct {
	First          Position // it has all from here up to the next block's First
	Offset, Length uint32
	Checksum       uint32
}

// Position orders the blocks. Attachment and LSN are zero where a block begins with a new log.
type Position struct {
	Log        fragment.LogID
	Attachment fragment.Attachment
	LSN        fragment.LSN
}

// Compare orders positions as cmp.Compare does.
func (p Position) Compare(q Position) int {
	return cmp.Or(cmp.Compare(p.Log, q.Log), cmp.Compare(p.Attachment, q.Attachment), cmp.Compare(p.LSN, q.LSN))
}

// Size returns the bytes of one copy of the part.
func (p Part) Size() int {
	last := p.Blocks[len(p.Blocks)-1]
	return int(last.Offset + last.Length)
}

// Size returns the bytes of one copy of each part.
func Size(parts []Part) (n int) {
	for _, p := range parts {
		n += p.Size()
	}
	return n
}

// Parts returns the row parts and then the state parts. r may be nil.
func (r *Root) Parts() []Part {
	if r == nil {
		return nil
	}
	return slices.Concat(r.Rows, r.States)
}

// StateParts returns r.States. r may be nil.
func (r *Root) StateParts() []Part {
	if r == nil {
		return nil
	}
	return r.States
}

// Find returns the block that would have a position. Among row parts, that block has the log's end, and
// the attachment's first row that ends after the LSN. It reports false if the index has nothing of the log.
func Find(parts []Part, at Position) (checked.PartID, Block, bool) {
	i := sort.Search(len(parts), func(i int) bool { return parts[i].Blocks[0].First.Compare(at) > 0 })
	if i == 0 {
		return checked.PartID{}, Block{}, false
	}
	p := parts[i-1]
	j := sort.Search(len(p.Blocks), func(j int) bool { return p.Blocks[j].First.Compare(at) > 0 })
	return p.ID, p.Blocks[j-1], true
}

// Encode returns the root as an object.
func (r *Root) Encode() fragment.Object {
	b := binary.AppendUvarint(nil, r.From)
	if r.Compacted {
		b = append(b, 1)
	} else {
		b = append(b, 0)
	}
	b = appendParts(b, r.Rows)
	b = appendParts(b, r.States)
	return fragment.Encode(fragment.Head{Kind: fragment.KindRoot, Epoch: r.Epoch, N: r.To, Cluster: r.Cluster}, &fragment.Directory{Root: b})
}

func appendParts(b []byte, parts []Part) []byte {
	b = binary.AppendUvarint(b, uint64(len(parts)))
	var log fragment.LogID
	for _, p := range parts {
		b = binary.AppendUvarint(b, p.ID.To)
		b = binary.AppendUvarint(b, p.ID.Job.Incarnation)
		b = binary.AppendUvarint(b, p.ID.Job.Index)
		b = append(b, p.ID.Digest[:]...)
		b = binary.AppendUvarint(b, uint64(len(p.Blocks)))
		for _, x := range p.Blocks {
			b = binary.AppendUvarint(b, uint64(x.First.Log-log))
			b = binary.AppendUvarint(b, uint64(x.First.Attachment))
			b = binary.AppendUvarint(b, uint64(x.First.LSN))
			b = binary.AppendUvarint(b, uint64(x.Length))
			b = binary.LittleEndian.AppendUint32(b, x.Checksum)
			log = x.First.Log
		}
	}
	return b
}

// The least that a block and a part take in a root, in bytes.
const (
	blockBytesMin = 8
	partBytesMin  = 4 + len(checked.Digest{}) + blockBytesMin
)

// DecodeRoot decodes the section of an object of fragment.KindRoot. Errors: *fragment.CorruptError.
func DecodeRoot(h fragment.Head, section []byte) (*Root, error) {
	d := &rootDecoder{rest: section}
	r := &Root{Cluster: h.Cluster, Epoch: h.Epoch, To: h.N}
	r.From = d.number(r.To)
	r.Compacted = d.number(1) == 1
	r.Rows = d.parts(r.To)
	r.States = d.parts(r.To)
	if len(d.rest) > 0 {
		d.fail("%d bytes are left over", len(d.rest))
	}
	if d.err != nil {
		return nil, d.err
	}
	return r, nil
}

// rootDecoder keeps its first error, and reads zeros after it.
type rootDecoder struct {
	rest []byte
	err  error
}

func (d *rootDecoder) fail(format string, args ...any) {
	if d.err == nil {
		d.err = &fragment.CorruptError{Offset: fragment.HeadLen, Reason: "root: " + fmt.Sprintf(format, args...)}
	}
	d.rest = nil
}

const anyNumber = 1<<64 - 1

func (d *rootDecoder) number(most uint64) uint64 {
	n, length := binary.Uvarint(d.rest)
	switch {
	case length <= 0:
		d.fail("a number is cut off")
		return 0
	case n > most:
		d.fail("number %d is above %d", n, most)
		return 0
	}
	d.rest = d.rest[length:]
	return n
}

func (d *rootDecoder) bytes(n int) []byte {
	if len(d.rest) < n {
		d.fail("a checksum is cut off")
		return make([]byte, n)
	}
	b := d.rest[:n]
	d.rest = d.rest[n:]
	return b
}

func (d *rootDecoder) parts(to uint64) (parts []Part) {
	var last Position
	for range d.number(uint64(len(d.rest) / partBytesMin)) {
		var p Part
		p.ID.To = d.number(to)
		p.ID.Job.Incarnation = d.number(anyNumber)
		p.ID.Job.Index = d.number(anyNumber)
		p.ID.Digest = checked.Digest(d.bytes(len(checked.Digest{})))
		var size uint64
		for range d.number(uint64(len(d.rest) / blockBytesMin)) {
			x := Block{Offset: uint32(size)}
			x.First.Log = last.Log + fragment.LogID(d.number(anyNumber))
			x.First.Attachment = fragment.Attachment(d.number(anyNumber))
			x.First.LSN = fragment.LSN(d.number(anyNumber))
			x.Length = uint32(d.number(fragment.ObjectBytesMax - size))
			x.Checksum = binary.LittleEndian.Uint32(d.bytes(4))
			if x.First.Compare(last) <= 0 || x.Length < fragment.HeadLen+fragment.FootLen {
				d.fail("the block of log %d is out of order, or too short", x.First.Log)
				return nil
			}
			last = x.First
			size += uint64(x.Length)
			p.Blocks = append(p.Blocks, x)
		}
		if len(p.Blocks) == 0 {
			d.fail("a part has no blocks")
			return nil
		}
		parts = append(parts, p)
	}
	return parts
}
