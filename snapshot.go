package wpd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/largevalue"
	"github.com/wpd-io/wpd/wal/logservice"
)

// SnapshotInfo describes a snapshot: a program's state after it has applied a log's entries before Next.
//
// Its definition:
//
//	type SnapshotInfo struct {
//		// Next is the LSN at which to continue reading. The snapshot includes all entries before it, and
//		// no other.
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
//		// Metadata is what the program has saved with the snapshot. It may be any bytes.
//		Metadata string
//	}
type SnapshotInfo = api.SnapshotInfo

// ErrSnapshotGone is returned when a snapshot is deleted, or replaced by a newer one, while it is being
// read. Discard what was read, and open the newest snapshot again. Restore does that for you.
var ErrSnapshotGone = errors.New("the snapshot was replaced or deleted while it was read")

// snapshotWait bounds the wait for a node that lags behind the commit of a snapshot.
const snapshotWait = time.Minute

// Snapshots lists the log's snapshots, the newest last. Errors: ErrDeleted; ErrUnavailable if no leader confirms the list.
func (l *Log) Snapshots(ctx context.Context) ([]SnapshotInfo, error) {
	if err := l.client.check(); err != nil {
		return nil, err
	}
	return l.client.service.ListSnapshots(ctx, logservice.SnapshotListing{Log: l.id})
}

// KnownSnapshots is Snapshots with what the node knows, as AllowStale is for a read.
func (l *Log) KnownSnapshots(ctx context.Context) ([]SnapshotInfo, error) {
	if err := l.client.check(); err != nil {
		return nil, err
	}
	return l.client.service.ListSnapshots(ctx, logservice.SnapshotListing{Log: l.id, AllowStale: true})
}

// DeleteSnapshot removes the snapshot with that SnapshotInfo.ID. Forks keep it. If the log is trimmed and has no
// other snapshot, the state cannot be restored any more. Errors: ErrNotFound, ErrDeleted, ErrUncertain.
func (l *Log) DeleteSnapshot(ctx context.Context, id LogID) error {
	if err := l.client.check(); err != nil {
		return err
	}
	return l.client.service.DeleteSnapshot(ctx, l.id, id)
}

// OpenSnapshot opens the log's newest snapshot; Close it when done. ctx also bounds the reads of the snapshot.
// It is pinned, so newer snapshots do not replace it until Close, and for up to a minute after that. To
// restore it and continue reading, use Restore instead. Errors: ErrNotFound (the log has none), ErrDeleted,
// ErrKey.
func (l *Log) OpenSnapshot(ctx context.Context) (*Snapshot, error) {
	// Unlike Restore, the caller may be unable to start again, so the pin cannot wait.
	pin := func(x SnapshotInfo) {
		_ = l.pinSnapshot(ctx, x.ID) // a read-only instance stores no pin, and the reader notices if its snapshot is gone
	}
	s, err := l.openNewestSnapshot(ctx, 0, pin)
	if s == nil && err == nil {
		return nil, fmt.Errorf("log %q has no snapshot: %w", l.name, ErrNotFound)
	}
	return s, err
}

// openNewestSnapshot opens the newest snapshot whose Next is at most to, unless that is 0. It returns nil if there is none.
// chosen is called before each attempt. It needs no leader: an older snapshot and the entries after it give the same state.
func (l *Log) openNewestSnapshot(ctx context.Context, to LSN, chosen func(SnapshotInfo)) (*Snapshot, error) {
	for {
		all, err := l.KnownSnapshots(ctx)
		if err != nil {
			return nil, err
		}
		all = slices.DeleteFunc(all, func(x SnapshotInfo) bool { return to != 0 && x.Next > to })
		if len(all) == 0 {
			return nil, nil
		}
		s := &Snapshot{info: all[len(all)-1], ctx: ctx, log: l}
		chosen(s.info)
		err = s.open()
		if err == nil {
			s.pin = startPin(l, s.info.ID)
			return s, nil
		}
		if !errors.Is(err, ErrSnapshotGone) {
			return nil, err
		}
	}
}

// Snapshot reads the bytes of a snapshot. It verifies their length and checksum before it returns
// the last of them. It is not safe for concurrent use.
type Snapshot struct {
	info    SnapshotInfo
	ctx     context.Context
	log     *Log
	entries *Reader // of the data log; nil if the snapshot is empty
	bytes   *largevalue.ChunkReader
	pin     *snapshotPin // nil once a restorer has taken it
	err     error        // returned by every further call
	lent    bool         // to the function of Restore, which need not close it
}

// Info describes the snapshot. Continue reading with From(s.Info().Next).
func (s *Snapshot) Info() SnapshotInfo { return s.info }

func (s *Snapshot) open() error {
	s.bytes = largevalue.NewChunkReader(largevalue.Sum{Bytes: s.info.Size, Chunks: s.info.Chunks, CRC: s.info.Checksum}, s.nextChunk)
	if s.info.Chunks == 0 {
		return nil
	}
	last := LSN(s.info.Chunks)
	request := api.ReadRequest{To: last + 1, Level: api.Level{AtLeast: last}}
	ctx, cancel := context.WithTimeout(s.ctx, snapshotWait)
	defer cancel()
	var err error
	s.entries, err = s.log.dataLog(s.info.ID).Reader(ctx, From(1), func(o *api.ReaderOptions) { o.Request = request })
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
		all, failed := s.log.KnownSnapshots(s.ctx)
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
// snapshot's chunks; ErrDeleted; ErrClosed; the context's error; ErrUnavailable, after which the call may be
// repeated.
func (s *Snapshot) Read(p []byte) (int, error) {
	if s.err != nil {
		return 0, s.err
	}
	n, err := s.bytes.Read(p)
	return n, s.noteMismatch(err)
}

// WriteTo implements io.WriterTo, so io.Copy needs no intermediate buffer. Errors: those of Read
// and of w.
func (s *Snapshot) WriteTo(w io.Writer) (int64, error) {
	if s.err != nil {
		return 0, s.err
	}
	n, err := s.bytes.WriteTo(w)
	return n, s.noteMismatch(err)
}

func (s *Snapshot) noteMismatch(err error) error {
	if !errs.Has[*largevalue.MismatchError](err) {
		return err
	}
	s.err = s.lost(err)
	return s.err
}

// Close releases the snapshot's reader; later calls return ErrClosed. It is safe to call more than
// once. Under Restore it does nothing, because the Reader verifies and frees the snapshot.
func (s *Snapshot) Close() error {
	if s.lent {
		return nil
	}
	return s.free()
}

func (s *Snapshot) free() error {
	s.err = ErrClosed
	s.pin.stop()
	if s.entries == nil {
		return nil
	}
	return s.entries.Close()
}

// snapshotDamage is the error of a snapshot whose bytes are lost. Its text leaves out the id and the
// LSNs of the data log, which mean nothing to the user.
type snapshotDamage struct {
	log    string
	info   SnapshotInfo
	loss   *DataLossError
	remedy string
}

func (e *snapshotDamage) Error() string {
	cause := fmt.Sprint(e.loss.Err)
	if !strings.Contains(cause, e.loss.Object) {
		cause = fmt.Sprintf("object %s: %s", e.loss.Object, cause)
	}
	return fmt.Sprintf("data loss: snapshot %d of log %q, which includes the entries before LSN %d, is damaged (%s); %s",
		e.info.ID, e.log, e.info.Next, cause, e.remedy)
}

func (e *snapshotDamage) Unwrap() error { return e.loss }

func (s *Snapshot) damaged(loss *DataLossError) error {
	return &snapshotDamage{log: s.log.name, info: s.info, loss: loss, remedy: s.remedy()}
}

// remedy advises to delete the snapshot only if the state can certainly be built without it.
func (s *Snapshot) remedy() string {
	const replace = "copy its objects back from a backup (wpd verify finds them), or save a new snapshot from a program that has the state"
	info, err := s.log.KnownInfo(s.ctx)
	if err != nil {
		return replace
	}
	deletion := fmt.Sprintf("if wpd verify finds no intact copy, delete it (wpd log snapshot delete %s %d)", info.Name, s.info.ID)
	switch {
	case slices.ContainsFunc(info.Snapshots, func(x SnapshotInfo) bool { return x.Next < s.info.Next }):
		return deletion + " to restore from an older snapshot"
	case info.First == 1:
		return deletion + " to replay the log from LSN 1"
	}
	return "the log is trimmed and has no older snapshot, so " + replace
}

// Other entries may lie between the chunks of a large value. So a value can begin before a snapshot's
// boundary and end after it. The snapshot does not include that value, and the log must keep its chunks.

// keepFrom returns SnapshotInfo.KeepFrom for a snapshot of an exclusive writer. next must not be beyond the tail,
// so that a value which begins later begins after it. No other writer's unfinished value can still end.
func (w *Writer) keepFrom(ctx context.Context, next LSN) (LSN, error) {
	if next >= w.openedAt {
		return w.values.trimPoint(next), nil
	}
	first, _, err := w.handle.findValuesAcross(ctx, next) // those of earlier writers
	return first, err
}

// keepFrom returns SnapshotInfo.KeepFrom for a program that does not know which values are being appended.
func (l *Log) keepFrom(ctx context.Context, next LSN) (LSN, error) {
	first, unfinished, err := l.findValuesAcross(ctx, next)
	if unfinished {
		return 1, err // a chunk does not tell where its value begins
	}
	return first, err
}

// findValuesAcross reads the log from next on. It returns the lowest LSN at which a value that ends there
// begins, or next if that is lower. unfinished says that a value began before next, and has not ended.
func (l *Log) findValuesAcross(ctx context.Context, next LSN) (first LSN, unfinished bool, _ error) {
	r, err := l.storedReader(ctx, From(next), Linearizable())
	if err != nil {
		return next, false, unlessTrimmed(err)
	}
	defer r.Close()
	first = next
	beganEarlier := make(map[largevalue.ID]bool) // of the values that have not ended
	for {
		e, err := r.Next(ctx)
		switch {
		case errors.Is(err, io.EOF):
			for _, earlier := range beganEarlier {
				unfinished = unfinished || earlier
			}
			return first, unfinished, nil
		case errs.Has[*DataLossError](err):
			return 1, false, nil // a repair may bring back the end of any value
		case err != nil:
			return next, false, unlessTrimmed(err)
		}
		if v, ok := largevalue.Of(e.Headers); ok {
			first = min(first, v.First)
			delete(beganEarlier, v.ID)
		}
		if c, ok := largevalue.ChunkOf(e.Headers); ok {
			if _, seen := beganEarlier[c.ID]; !seen {
				beganEarlier[c.ID] = c.Index > 0
			}
		}
	}
}

// unlessTrimmed leaves a *TrimmedError to the commit, which knows whether a newer snapshot is its cause.
func unlessTrimmed(err error) error {
	if errs.Has[*TrimmedError](err) {
		return nil
	}
	return err
}
