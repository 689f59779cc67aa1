package wpd

import (
	"time"

	"github.com/wpd-io/wpd/wal/api"
)

// Position says where a read starts. The zero Position is Earliest.
type Position struct {
	from  api.From
	value uint64
	time  time.Time

	tombstonesFrom LSN // see Resume
}

// The two ends of a log.
var (
	Earliest = Position{}                   // the oldest retained entry
	Tail     = Position{from: api.FromTail} // the durable tail: what is appended from now on
)

// From starts at an LSN. A read with From(0) fails with ErrInvalid.
func From(lsn LSN) Position { return Position{from: api.FromLSN, value: uint64(lsn)} }

// Resume is From for a table that is built from a compacted log in several reads. It takes Reader.Position and
// Reader.TombstonesFrom of the read before. With From alone, the reader may hold any earlier value, so tombstones
// that had expired before its first read end it with a *MissedDeletionsError. A cursor needs no Resume.
func Resume(lsn, tombstonesFrom LSN) Position {
	return Position{from: api.FromLSN, value: uint64(lsn), tombstonesFrom: tombstonesFrom}
}

// Last starts n entries before the durable tail, or at the oldest retained entry. It counts what a reader gets:
// a large value is one entry, and aborted or removed entries are none. With Follow, new entries come after those.
func Last(n uint64) Position { return Position{from: api.FromLast, value: n} }

// At starts at the first entry that was appended at t or later. If t is in the future,
// a reader that follows skips what is appended before t.
func At(t time.Time) Position { return Position{from: api.FromTime, time: t} }
