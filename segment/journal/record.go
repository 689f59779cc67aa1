package journal

import (
	"encoding/binary"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
)

const (
	// RecordBytesMax bounds a record's head and body together.
	RecordBytesMax = fragment.ObjectBytesMax
	// PrefixBytes is the length of what precedes a record's head and body, in a file and on the wire.
	PrefixBytes = 24
)

var le = binary.LittleEndian

// Size is the length of the encoded record.
func (r *Record) Size() int { return PrefixBytes + len(r.Head) + len(r.Body) }

// HasContent reports whether the record adds to its fragment. A single byte only marks a fragment, and
// a chain that gets nothing else never uploads it.
func (r *Record) HasContent() bool { return len(r.Head)+len(r.Body) > 1 }

// AppendPrefix appends the bytes that precede Head and Body in the encoded record.
func (r *Record) AppendPrefix(b []byte) []byte {
	b = le.AppendUint64(b, r.Seq)
	b = le.AppendUint64(b, r.Fragment)
	b = le.AppendUint32(b, uint32(len(r.Head)))
	return le.AppendUint32(b, uint32(len(r.Body)))
}

// ParseRecords appends the whole records at the start of b to records, and returns the
// remaining bytes. The records point into b.
func ParseRecords(records []Record, b []byte) (_ []Record, rest []byte, err error) {
	for len(b) >= PrefixBytes {
		head, body := uint64(le.Uint32(b[16:])), uint64(le.Uint32(b[20:]))
		if head+body > RecordBytesMax {
			return records, b, fmt.Errorf("record %d has %d bytes, and at most %d are allowed", le.Uint64(b), head+body, RecordBytesMax)
		}
		mid, end := PrefixBytes+int(head), PrefixBytes+int(head+body)
		if end > len(b) {
			break
		}
		records = append(records, Record{Seq: le.Uint64(b), Fragment: le.Uint64(b[8:]), Head: b[PrefixBytes:mid:mid], Body: b[mid:end:end]})
		b = b[end:]
	}
	return records, b, nil
}
