package fragment

import (
	"math"
	"slices"
)

// Compaction is a log's settings for compaction by key, as api.Compaction describes them.
type Compaction struct {
	Enabled                      bool
	TombstoneAge, MinLag, MaxLag Micros
	DirtyRatio                   float64
}

// Valid reports whether the settings are within their ranges.
func (c Compaction) Valid() bool {
	return c.TombstoneAge >= 0 && c.MinLag >= 0 && (c.MaxLag == 0 || c.MaxLag >= c.MinLag) && c.DirtyRatio >= 0 && c.DirtyRatio <= 1
}

// Base names the internal log that holds the cleaned part of another log; docs/internals/format/logs.md, "Bases".
// It is not changed once it is shared.
type Base struct {
	Log LogID
	Key KeyID // of Log; zero if that is not encrypted
	// Log has blocks in its LSNs [1, Directory), and their directory in [Directory, Tail).
	Directory, Tail LSN
	// The blocks cover the LSNs [From, To) of the cleaned log. Those below Start were trimmed since.
	From, Start, To LSN
	Entries, Bytes  uint64 // of the blocks
	Appended        Micros // the time of the last entry
	Time            Micros // when it took the place of the entries
	// Tombstones is the Time of the earliest base that had one of this one's tombstones; 0 if it has none.
	// The last entry does not count, because it always stays.
	Tombstones Micros
	// Dropped is the highest LSN of a tombstone that was removed for its age; 0 if none was.
	Dropped LSN
}

// Valid reports whether the base's ranges are in order.
func (b *Base) Valid() bool {
	return b.Log != 0 && 1 < b.Directory && b.Directory < b.Tail && 0 < b.From && b.From <= b.Start && b.Start < b.To && b.Dropped < b.To
}

// ID returns the base's log, or 0 if b is nil.
func (b *Base) ID() LogID {
	if b == nil {
		return 0
	}
	return b.Log
}

// Holds reports whether a reader finds an LSN in the base, which may be nil.
func (b *Base) Holds(lsn LSN) bool { return b != nil && b.Start <= lsn && lsn < b.To }

// Trimmed returns the base without the entries before first; nil if none is left, or b is nil.
func (b *Base) Trimmed(first LSN) *Base {
	if b == nil || first >= b.To {
		return nil
	}
	next := *b
	next.Start = max(b.Start, first)
	return &next
}

// Cleaning is what an attach record says of a log that is compacted by key.
type Cleaning struct {
	Settings Compaction
	// Base is set only beside Attached.Fork, whose shared extents begin where it ends.
	Base *Base
}

// EncodedMax is the most bytes that c, which may be nil, takes in a directory.
func (c *Cleaning) EncodedMax() int {
	if c == nil {
		return 0
	}
	return 192
}

// cleaningMin is the fewest bytes of an item of the section.
const cleaningMin = 7

func hasCleaning(a Attached) bool { return a.Cleaning != nil }

func (d *Directory) appendCleaning(dst []byte) []byte {
	return appendSparse(dst, d.Attached, hasCleaning, func(dst []byte, a Attached) []byte {
		s, b := a.Cleaning.Settings, a.Cleaning.Base
		var enabled uint64
		if s.Enabled {
			enabled = 1
		}
		for _, n := range []uint64{enabled, uint64(s.TombstoneAge), uint64(s.MinLag), uint64(s.MaxLag), math.Float64bits(s.DirtyRatio), uint64(b.ID())} {
			dst = appendUvarint(dst, n)
		}
		if b == nil {
			return dst
		}
		dst = appendKeyID(dst, b.Key)
		for _, lsn := range []LSN{b.Directory, b.Tail, b.From, b.Start, b.To, b.Dropped} {
			dst = appendUvarint(dst, uint64(lsn))
		}
		dst = appendUvarint(appendUvarint(dst, b.Entries), b.Bytes)
		return appendMicros(appendMicros(appendMicros(dst, b.Time), b.Tombstones), b.Appended)
	})
}

func (d *Directory) decodeCleaning(c *cursor) {
	lsn := func() LSN { return LSN(c.uvarint()) }
	decodeSparse(c, d.Attached, cleaningMin, func(a *Attached) {
		x := &Cleaning{Settings: Compaction{
			Enabled: c.bounded(1) == 1, TombstoneAge: Micros(c.uvarint()), MinLag: Micros(c.uvarint()), MaxLag: Micros(c.uvarint()),
			DirtyRatio: math.Float64frombits(c.uvarint()),
		}}
		if log := LogID(c.uvarint()); log != 0 {
			x.Base = &Base{
				Log: log, Key: c.keyID(), Directory: lsn(), Tail: lsn(), From: lsn(), Start: lsn(), To: lsn(), Dropped: lsn(),
				Entries: c.uvarint(), Bytes: c.uvarint(), Time: c.micros(), Tombstones: c.micros(), Appended: c.micros(),
			}
		}
		a.Cleaning = x
		badBase := x.Base != nil && (!x.Base.Valid() || a.Fork == nil)
		if !x.Settings.Valid() || badBase {
			c.fail("cleaning: the settings or the base of log %d are out of range", a.Log)
		}
	})
	if !slices.ContainsFunc(d.Attached, hasCleaning) {
		c.fail("an empty section")
	}
}
