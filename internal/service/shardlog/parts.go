package shardlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// A large entry of a table is stored as consecutive parts, each with an
// append of its own. It counts only once its last part is stored, so a writer may fail between two.

// partVersion begins a part. No table's entry begins with it.
const partVersion = 128

// PartBytes is the size above which an entry is split. Tests lower it before they start a node.
var PartBytes = 4 << 20

// part is a piece of an entry.
type part struct {
	// base is the snapshot to load from if the log ends here. Only the last part has that of its entry.
	base         fragment.LSN
	index, count uint64
	data         []byte
}

// split returns what is appended for an entry. oldBase is the table's base without the entry.
func split(entry []byte, oldBase, base fragment.LSN) (stored [][]byte) {
	if len(entry) <= PartBytes {
		return [][]byte{entry}
	}
	pieces := slices.Collect(slices.Chunk(entry, PartBytes))
	for i, data := range pieces {
		p := part{base: oldBase, index: uint64(i), count: uint64(len(pieces)), data: data}
		if p.isLast() {
			p.base = base
		}
		stored = append(stored, p.encode())
	}
	return stored
}

func (p part) isLast() bool { return p.index == p.count-1 }

func (p part) encode() []byte {
	b := []byte{partVersion}
	for _, n := range []uint64{uint64(p.base), p.index, p.count} {
		b = binary.AppendUvarint(b, n)
	}
	return append(b, p.data...)
}

func isPart(stored []byte) bool { return len(stored) > 0 && stored[0] == partVersion }

// decodePart needs isPart.
func decodePart(stored []byte) (part, error) {
	rest := stored[1:]
	var numbers [3]uint64
	for i := range numbers {
		v, n := binary.Uvarint(rest)
		if n <= 0 {
			return part{}, errors.New("it ends in the header of a part")
		}
		numbers[i], rest = v, rest[n:]
	}
	p := part{base: fragment.LSN(numbers[0]), index: numbers[1], count: numbers[2], data: rest}
	if p.index >= p.count {
		return part{}, fmt.Errorf("it is part %d, counted from 0, of an entry with %d parts", p.index, p.count)
	}
	return p, nil
}

// assembly is the parts of an entry that have been read so far.
type assembly struct {
	first fragment.LSN // 0: there are none
	parts uint64
	data  []byte
}

// add takes in a part, and reports whether the entry is complete. It skips a part whose predecessors
// were not read: they are lost, or the reader began behind them.
func (a *assembly) add(lsn fragment.LSN, p part) (complete bool) {
	if p.index == 0 {
		*a = assembly{first: lsn}
	}
	if follows := p.index == a.parts && lsn == a.first+fragment.LSN(p.index); !follows {
		*a = assembly{}
		return false
	}
	a.parts++
	a.data = append(a.data, p.data...)
	return p.isLast()
}
