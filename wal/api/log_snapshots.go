package api

import (
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// SnapshotsMax is the most snapshots that a log keeps.
const SnapshotsMax = 8

// SnapshotsKept returns how many snapshots a log keeps after a save that asks for keep, where 0 means the default.
// That is one, or two if the save trims: the state can then still be rebuilt if the newest snapshot is damaged.
func SnapshotsKept(keep uint32, trim bool) uint32 {
	switch {
	case keep != 0:
		return keep
	case trim:
		return 2
	}
	return 1
}

// SnapshotHold is the name of the hold in a *HeldError if the log's newest snapshot forbids the trim.
// No real hold can have that name.
const SnapshotHold = "$snapshot"

// SnapshotInfo describes a snapshot of a log.
type SnapshotInfo struct {
	// Next is the LSN at which to continue reading. The snapshot includes all entries before it, and
	// no other.
	Next fragment.LSN
	// KeepFrom is the first LSN that the log keeps for the snapshot. It is Next, unless a large value
	// may begin before Next and end after it.
	KeepFrom fragment.LSN
	// Size is the number of bytes, and Checksum is their CRC-32C.
	Size     int64
	Checksum uint32
	// Time is when the snapshot was committed.
	Time time.Time
	// ID identifies the snapshot. It is the id of the internal log that holds the bytes, in Chunks
	// entries. For an empty snapshot, Chunks is 0 and that log has one empty entry.
	ID     fragment.LogID
	Chunks uint64
	// Metadata is what the program has saved with the snapshot. It may be any bytes.
	Metadata string
}

// SnapshotRequest asks for a new snapshot.
type SnapshotRequest struct {
	Log fragment.LogID
	// Generation is that of the exclusive writer that saves the snapshot. With 0, nothing fences it.
	Generation fragment.Generation
	// Snapshot has only Next and Metadata for BeginSnapshot, and all but Time for CommitSnapshot. A KeepFrom of 0 means Next.
	Snapshot SnapshotInfo
	// Keep is how many snapshots the log keeps, with this one. For 0, see SnapshotsKept.
	Keep uint32
	// Trim trims the log up to the oldest of those, as far as holds allow.
	Trim bool
}
