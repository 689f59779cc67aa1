package decoder

import (
	"math"
	"slices"
)

type (
	// Cleaning is what an attach record says of compaction by key.
	Cleaning struct {
		Enabled                      bool
		TombstoneAge, MinLag, MaxLag uint64
		DirtyRatio                   float64
		Base                         Base
	}
	// Base names the log that holds the cleaned part of another. Log 0: there is none.
	Base struct {
		Log                                       uint64
		Key                                       [16]byte
		Directory, Tail, From, Start, To, Dropped uint64
		Entries, Bytes                            uint64
		Time, Tombstones, Appended                int64
	}
)

// cleaning reads the section that adds to attach records.
func (o *Object) cleaning(c *cursor) {
	u := c.uvarint
	sparse(c, o.Attached, func(a *Attached) {
		a.Cleaning = Cleaning{u() == 1, u(), u(), u(), math.Float64frombits(u()), Base{}}
		if log := u(); log != 0 {
			var key [16]byte
			copy(key[:], c.bytes())
			a.Cleaning.Base = Base{log, key, u(), u(), u(), u(), u(), u(), u(), u(), c.zigzag(), c.zigzag(), c.zigzag()}
		}
	})
}

func baseRecord(m message) Base {
	n := m.number
	return Base{Log: n(1), Directory: n(3), Tail: n(4), From: n(5), Start: n(6), To: n(7), Entries: n(9), Bytes: n(10)}
}

// clean puts the entries of a base in place of those before its end. stored is the base's log, or nil.
func (l *Log) clean(base Base, stored *Log) {
	first := l.First
	l.First = max(first, base.To)
	l.trim()
	if stored == nil {
		stored = &Log{}
	}
	part := &Log{ID: l.ID, Next: base.From}
	var described []int64 // what the directory must say, without the timestamps
	var data []byte
	var at, next uint64
	for _, piece := range stored.Entries {
		if piece.Encrypted { // only the last entry is known to exist
			part.Entries = []Entry{{LSN: base.To - 1, Encrypted: true}}
			part.Next = base.To
			break
		}
		firstPiece := piece.Data[0]&1 != 0
		lastPiece := piece.Data[0]&2 != 0
		if firstPiece {
			at, data = piece.LSN, nil
		} else if piece.LSN != next {
			continue
		}
		data = append(data, piece.Data[1:]...)
		next = piece.LSN + 1
		if !lastPiece {
			continue
		}
		switch {
		case at < base.Directory:
			part.reach(u64(data[24:]), 0)
			entries := sparseBatch(data, base.Log)
			last := entries[len(entries)-1]
			part.Entries = append(part.Entries, entries...)
			part.Next = last.LSN + 1
			described = append(described, int64(at), int64(part.Next), int64(len(entries)), int64(len(data)), entries[0].Time, last.Time)
		case len(stored.Lost) == 0:
			must(at == base.Directory && next == base.Tail && uint64(len(part.Entries)) == base.Entries, "the base of log %d and its record", l.ID)
			baseDirectory(&cursor{data}, described)
		}
	}
	part.reach(base.To, 0)
	l.First = first
	l.Entries = append(part.Entries, l.Entries...)
	l.Lost = append(part.Lost, l.Lost...)
}

func baseDirectory(c *cursor, described []int64) {
	must(c.zigzag() == 1 && c.zigzag() == int64(len(described)/6), "version or size of a base's directory")
	for block := range slices.Chunk(described, 6) {
		for _, want := range block {
			must(c.zigzag() == want, "the block at piece %d and its directory", block[0])
		}
		c.zigzag()
	}
	for len(c.b) > 0 {
		must(c.zigzag() > 1 && c.zigzag() != 0, "a mark")
	}
}

// sparseBatch reads a block of a base.
func sparseBatch(b []byte, log uint64) (all []Entry) {
	header := u16(b[12:])
	must(string(b[:4]) == "WPDb" && b[4] == 3 && b[6] == 0 && int(u32(b[8:])) == len(b), "sparse batch")
	checksums(b, header, log)
	c := &cursor{decompress(b[5], u32(b[60:]), 68<<20, b[header:])}
	next, time := u64(b[24:]), int64(0)
	for range u32(b[56:]) {
		next, time = next+c.uvarint()+1, time+c.zigzag()
		all = append(all, c.entry(next-1, time))
	}
	c.end()
	must(len(all) > 0 && next == u64(b[24:])+u64(b[80:]) && time == int64(u64(b[32:])), "a block does not end with an entry")
	return all
}
