package wpd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/contract/chunks"
	"github.com/wpd-io/wpd/internal/contract/readopts"
	"github.com/wpd-io/wpd/wal/api"
)

// SnapshotInfo describes a snapshot: a program's state after it has applied a log's entries before Next.
//
// Its definition:
//
//	type SnapshotInfo struct {
//		// Next is the LSN to read on from. The snapshot includes all entries before it, and no other.
//		Next LSN
//		// KeepFrom is the first LSN that the log keeps for the snapshot. It is Next, unless a large value
//		// may begin before Next and end after it.
//		KeepFrom LSN
//		// Size is the number of bytes, and Checksum is their CRC-32C.
//		Size     int64
//		Checksum uint32
//		// Time is when the snapshot was committed.
//		Time time.Time
//		// ID identifies the snapshot. It is the id of the internal log that holds the bytes, in Chunks
//		// entries. For an empty snapshot, Chunks is 0 and that log has one empty entry.
//		ID     LogID
//		Chunks uint64
//	}
type SnapshotInfo = api.SnapshotInfo

// ErrSnapshotGone ends the read of a snapshot that was replaced by a newer one, or deleted. Discard what
// was read, and open the newest snapshot again. Restore does that for you.
var ErrSnapshotGone = errors.New("the snapshot was replaced or deleted while it was read")

// snapshotWait bounds the wait for a node that lags behind the commit of a snapshot.
const snapshotWait = time.Minute

// Snapshots lists the log's snapshots, the newest last. The object store is not asked. Errors: ErrDeleted.
func (l *Log) Snapshots(ctx context.Context) ([]SnapshotInfo, error) {
	snapshots, err := serviceAs[api.Snapshots](l.client)
	if err != nil {
		return nil, err
	}
	return snapshots.ListSnapshots(ctx, l.id)
}

// DeleteSnapshot removes the snapshot with that SnapshotInfo.ID. Forks keep it. If the log is trimmed and has no
// other snapshot, the state cannot be restored any more. Errors: ErrNotFound, ErrDeleted, ErrUncertain.
func (l *Log) DeleteSnapshot(ctx context.Context, id LogID) error {
	snapshots, err := serviceAs[api.Snapshots](l.client)
	if err != nil {
		return err
	}
	return snapshots.DeleteSnapshot(ctx, l.id, id)
}

// OpenSnapshot opens the log's newest snapshot; Close it when done. ctx also bounds the reads of the
// snapshot. To restore it and read on, use Restore instead. Errors: ErrNotFound (the log has none), ErrDeleted, ErrKey.
func (l *Log) OpenSnapshot(ctx context.Context) (*Snapshot, error) {
	s, err := l.openNewestSnapshot(ctx, 0)
	if s == nil && err == nil {
		return nil, fmt.Errorf("log %q has no snapshot: %w", l.name, ErrNotFound)
	}
	return s, err
}

// openNewestSnapshot opens the newest snapshot whose Next is at most to, unless that is 0. It returns nil if there is none.
func (l *Log) openNewestSnapshot(ctx context.Context, to LSN) (*Snapshot, error) {
	for {
		all, err := l.Snapshots(ctx)
		if err != nil {
			return nil, err
		}
		all = slices.DeleteFunc(all, func(x SnapshotInfo) bool { return to != 0 && x.Next > to })
		if len(all) == 0 {
			return nil, nil
		}
		s := &Snapshot{info: all[len(all)-1], ctx: ctx, log: l}
		err = s.open()
		if err == nil {
			return s, nil
		}
		if !errors.Is(err, ErrSnapshotGone) {
			return nil, err
		}
	}
}

// Snapshot reads the bytes of a snapshot. It verifies their length and checksum before it returns
// the last of them. Not safe for concurrent use.
type Snapshot struct {
	info    SnapshotInfo
	ctx     context.Context
	log     *Log
	entries *Reader // of the data log; nil if the snapshot is empty
	bytes   *chunks.Reader
	err     error // returned by every further call
	lent    bool  // to the function of Restore, which need not close it
}

// Info describes the snapshot. Read on with From(s.Info().Next).
func (s *Snapshot) Info() SnapshotInfo { return s.info }

func (s *Snapshot) open() error {
	s.bytes = chunks.NewReader(chunks.Sum{Bytes: s.info.Size, Chunks: s.info.Chunks, CRC: s.info.Checksum}, s.nextChunk)
	if s.info.Chunks == 0 {
		return nil
	}
	last := LSN(s.info.Chunks)
	request := api.ReadRequest{To: last + 1, Level: api.Level{AtLeast: last}}
	ctx, cancel := context.WithTimeout(s.ctx, snapshotWait)
	defer cancel()
	var err error
	s.entries, err = s.log.dataLog(s.info.ID).Reader(ctx, From(1), func(o *readopts.Options) { o.Request = request })
	if s.ctx.Err() != nil && err != nil {
		return s.ctx.Err()
	}
	return s.explain(err)
}

// dataLog returns the handle of the internal log that holds the bytes of a snapshot.
func (l *Log) dataLog(id LogID) *Log { return newLog(l.client, l.name, id) }

func (s *Snapshot) nextChunk() ([]byte, error) {
	e, err := s.entries.Next(s.ctx)
	if err == nil || err == io.EOF {
		return e.Data, err
	}
	err = s.explain(err)
	if !errors.Is(err, ErrUnavailable) {
		s.err = err
	}
	return nil, err
}

// explain converts an error of the data log into one about the snapshot.
func (s *Snapshot) explain(err error) error {
	if err == nil {
		return nil
	}
	// If a fork still has the snapshot, the data log stays, but this log's token no longer covers it.
	if errors.Is(err, ErrNotFound) || errors.Is(err, ErrNotAllowed) {
		all, failed := s.log.Snapshots(s.ctx)
		if failed != nil {
			return failed
		}
		if !slices.ContainsFunc(all, func(x SnapshotInfo) bool { return x.ID == s.info.ID }) {
			return s.wrap(ErrSnapshotGone)
		}
	}
	if errors.Is(err, ErrNotFound) || errs.Has[*BeyondTailError](err) { // a recovery has not found all of the data
		return s.lost(errors.New(err.Error()))
	}
	if loss, ok := errors.AsType[*DataLossError](err); ok {
		return s.damaged(loss)
	}
	return s.wrap(err)
}

func (s *Snapshot) wrap(err error) error {
	return fmt.Errorf("snapshot %d of log %q: %w", s.info.ID, s.log.name, err)
}

func (s *Snapshot) lost(cause error) error {
	return s.damaged(&DataLossError{Log: s.info.ID, From: 1, To: LSN(s.info.Chunks) + 1, Err: cause})
}

// Read implements io.Reader. Errors: io.EOF at the end; ErrSnapshotGone; *DataLossError, whose LSNs count the
// snapshot's chunks; ErrDeleted; ErrClosed; the context's; ErrUnavailable, after which the call may be repeated.
func (s *Snapshot) Read(p []byte) (int, error) {
	if s.err != nil {
		return 0, s.err
	}
	n, err := s.bytes.Read(p)
	return n, s.noteMismatch(err)
}

// WriteTo implements io.WriterTo, which spares io.Copy a copy. Errors: those of Read and of w.
func (s *Snapshot) WriteTo(w io.Writer) (int64, error) {
	if s.err != nil {
		return 0, s.err
	}
	n, err := s.bytes.WriteTo(w)
	return n, s.noteMismatch(err)
}

func (s *Snapshot) noteMismatch(err error) error {
	if !errs.Has[*chunks.MismatchError](err) {
		return err
	}
	s.err = s.lost(err)
	return s.err
}

// Close frees the snapshot's reader; later calls return ErrClosed. Idempotent.
// Under Restore it does nothing, because the Reader verifies and frees the snapshot.
func (s *Snapshot) Close() error {
	if s.lent {
		return nil
	}
	return s.free()
}

func (s *Snapshot) free() error {
	s.err = ErrClosed
	if s.entries == nil {
		return nil
	}
	return s.entries.Close()
}
