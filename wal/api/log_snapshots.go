package api

import (
	"context"
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// FencedTrimmer is an optional part of a Service.
type FencedTrimmer interface {
	// TrimFenced is Service.Trim for an exclusive writer. It trims only if the log is still at the
	// writer's generation, and checks that in the same step. Further errors: *FencedError.
	TrimFenced(ctx context.Context, log fragment.LogID, g fragment.Generation, before fragment.LSN) error
}

// Snapshots is an optional part of a Service. A snapshot's bytes are the entries of a data log, whose id is
// SnapshotInfo.ID. A client begins the snapshot, appends to the data log, and commits. A data log
// takes only the calls for appending and reading. Every method may return ErrDeleted.
type Snapshots interface {
	// BeginSnapshot returns a new data log. Errors: *FencedError, *BeyondTailError, *TrimmedError,
	// *StaleError (the log has a newer snapshot), *LimitError, ErrInvalid.
	BeginSnapshot(ctx context.Context, r SnapshotRequest) (data fragment.LogID, err error)
	// CommitSnapshot makes a snapshot the log's newest. It is safe to repeat. Errors: those of BeginSnapshot.
	CommitSnapshot(ctx context.Context, r SnapshotRequest) (SnapshotInfo, error)
	// AbortSnapshot deletes an unfinished snapshot. It does nothing if the snapshot is committed or gone.
	AbortSnapshot(ctx context.Context, log, data fragment.LogID) error
	// ListSnapshots returns the committed snapshots, the newest last. It is as fresh as Service.Info,
	// but needs only the metadata.
	ListSnapshots(ctx context.Context, log fragment.LogID) ([]SnapshotInfo, error)
	// DeleteSnapshot removes a committed snapshot. Errors: ErrNotFound.
	DeleteSnapshot(ctx context.Context, log, data fragment.LogID) error
}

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
