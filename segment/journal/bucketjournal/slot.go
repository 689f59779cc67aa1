package bucketjournal

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/journal"
)

const (
	// headerBytes is as much as a create compares to recognize its own object, and as much as it returns of another.
	headerBytes = 64

	slotMagic   = "WPDS"
	slotVersion = 1

	kindRecords = 1
	kindFence   = 2
)

var le = binary.LittleEndian

// errNewer is no damage: a newer program can read the object.
var errNewer = errors.New("a newer wpd wrote it")

// header begins a slot. A fence has nothing else, and takes keep, uploaded and first from the highest
// slot that its sealer has listed.
type header struct {
	fence bool
	// keep is the lowest slot that has a record from first on, or whose create was unanswered.
	keep uint64
	// done is the slot up to which all creates had succeeded. A missing slot from keep to done is damage.
	done     uint64
	uploaded uint64 // as in journal.Batch
	first    uint64 // as in journal.Batch
	last     uint64 // the last record in this slot or an earlier one
	// newest is the last fragment with content in this slot or an earlier one; 0: there is none.
	newest uint64

	recordsSum uint32
}

// encodeSlot returns the parts of the slot with a key. They refer to the records' bodies.
func encodeSlot(key string, h header, records []journal.Record) [][]byte {
	size := headerBytes
	for i := range records {
		size += journal.PrefixBytes + len(records[i].Head)
	}
	b := make([]byte, headerBytes, size)
	parts := append(make([][]byte, 0, 1+2*len(records)), b)
	for i := range records {
		from := len(b)
		b = records[i].AppendPrefix(b)
		b = append(b, records[i].Head...)
		parts = append(parts, b[from:])
		if body := records[i].Body; len(body) > 0 {
			parts = append(parts, body)
		}
	}
	copy(b[4:], slotMagic)
	b[8] = slotVersion
	b[9] = kindRecords
	if h.fence {
		b[9] = kindFence
	}
	le.PutUint32(b[12:], fragment.Checksum(parts[1:]...))
	for i, n := range []uint64{h.keep, h.done, h.uploaded, h.first, h.last, h.newest} {
		le.PutUint64(b[16+8*i:], n)
	}
	le.PutUint32(b, headerSum(key, b))
	return parts
}

// headerSum covers the key, so that a slot is valid in only one place.
func headerSum(key string, b []byte) uint32 { return fragment.Checksum([]byte(key), b[4:headerBytes]) }

// decodeHeader decodes the start of the slot with a key. Errors: journal.ErrDamaged, errNewer.
func decodeHeader(key string, b []byte) (header, error) {
	if len(b) < headerBytes || string(b[4:8]) != slotMagic || le.Uint32(b) != headerSum(key, b) {
		return header{}, damaged("%s has a corrupt header", key)
	}
	if b[8] > slotVersion {
		return header{}, fmt.Errorf("%s: %w, in format version %d; run that wpd on this node", key, errNewer, b[8])
	}
	h := header{
		fence:      b[9] == kindFence,
		recordsSum: le.Uint32(b[12:]),
		keep:       le.Uint64(b[16:]),
		done:       le.Uint64(b[24:]),
		uploaded:   le.Uint64(b[32:]),
		first:      le.Uint64(b[40:]),
		last:       le.Uint64(b[48:]),
		newest:     le.Uint64(b[56:]),
	}
	knownKind := b[9] == kindRecords || b[9] == kindFence
	if b[8] == 0 || !knownKind || h.keep == 0 || h.keep-1 > h.done || h.first == 0 {
		return header{}, damaged("%s has impossible values in its header", key)
	}
	return h, nil
}

// decodeSlot is decodeHeader for a whole slot. The records point into b.
func decodeSlot(key string, b []byte) (header, []journal.Record, error) {
	h, err := decodeHeader(key, b)
	if err != nil {
		return header{}, nil, err
	}
	if fragment.Checksum(b[headerBytes:]) != h.recordsSum {
		return header{}, nil, damaged("%s has a wrong checksum", key)
	}
	records, rest, err := journal.ParseRecords(nil, b[headerBytes:])
	if err != nil || len(rest) > 0 {
		return header{}, nil, damaged("%s ends within a record", key)
	}
	return h, records, nil
}

// damaged returns a journal.ErrDamaged with a description.
func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s", journal.ErrDamaged, fmt.Sprintf(format, args...))
}
