package wpd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/largevalue"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/retries"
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

// snapshotPin keeps a snapshot from being replaced, from one logservice.PinInterval after its start until stop. It
// is an aid to a restore, whose result does not depend on it. Safe for concurrent use.
type snapshotPin struct {
	log *Log
	id  LogID

	mu    sync.Mutex
	timer *time.Timer // nil: it is stopped
}

func startPin(l *Log, id LogID) *snapshotPin {
	p := &snapshotPin{log: l, id: id}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.timer = time.AfterFunc(logservice.PinInterval, p.renew)
	return p
}

// pinSnapshot makes one call.
func (l *Log) pinSnapshot(ctx context.Context, id LogID) error {
	if err := l.client.check(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, logservice.PinInterval)
	defer cancel()
	return l.client.service.PinSnapshot(ctx, l.id, id)
}

func (p *snapshotPin) renew() {
	ctx := p.log.client.reads
	_ = p.log.pinSnapshot(ctx, p.id) // the lease outlasts several failures, and the reader notices if its snapshot is gone
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.timer != nil && ctx.Err() == nil {
		p.timer.Reset(logservice.PinInterval)
	}
}

// stop lets the pin expire. p may be nil.
func (p *snapshotPin) stop() {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.timer != nil {
		p.timer.Stop()
		p.timer = nil
	}
}

const (
	// snapshotInFlight is a little less than a Writer's default. The rest of a node's buffer is left to the log's own appends.
	snapshotInFlight = 84 << 20
	// snapshotChunkBytes lets a Writer use snapshotInFlight even if it may have only 64 batches in flight. It then
	// sends batches of three chunks, which fill 2 MiB. With smaller chunks it would send batches of 1 MiB.
	snapshotChunkBytes = 680 << 10
	// abortWait bounds the deletion of a snapshot that has failed. If it passes, the snapshot expires.
	abortWait = 5 * time.Second
)

// A Boundary says which entries a snapshot includes. Make one with Through or Before.
type Boundary struct{ next LSN }

// Through returns the boundary of a state that includes the entry at last, and all before it. Pass the LSN
// of the last entry that was applied, or 0 if none was.
func Through(last LSN) Boundary { return Boundary{next: last + 1} }

// Before returns the boundary of a state that includes the entries before next, but not the one at next. Pass
// Reader.Position or Ack.To.
func Before(next LSN) Boundary { return Boundary{next: next} }

// SnapshotOptions say how to save a snapshot. The zero value replaces the log's earlier snapshots, and trims nothing.
type SnapshotOptions struct {
	// Keep is how many snapshots the log keeps, with this one: at most 8. 0 means 1, or 2 with Trim. A snapshot
	// that a slow restore has pinned is kept in addition to these.
	Keep int
	// Trim drops the entries that the oldest of those snapshots includes, in the same step that commits
	// the new one. Like retention, it stops at the log's lowest hold.
	Trim bool
	// Codec compresses the stored bytes.
	Codec Codec
	// Metadata is up to 1,024 bytes of any kind, such as a Raft term, which Log.Snapshots lists without
	// reading the snapshot. It is not encrypted, even if the log is.
	Metadata string
}

// SaveSnapshot stores all of data as the log's newest snapshot, unless this exclusive writer is fenced
// before that is complete. The data must be the state that results from applying the entries up to the
// boundary. It may have any size, and is streamed. Appends can continue meanwhile.
// The log keeps the large values after the boundary whole, even if their first chunks lie
// before it.
//
// After ErrUncertain, Log.Snapshots shows whether the snapshot was saved. After any other error, no reader ever
// sees it and nothing was trimmed: *FencedError, which ends the writer; *BeyondTailError; *TrimmedError (entries
// after the boundary are trimmed, or compaction by key has removed a tombstone there); *StaleError (the log has a
// newer snapshot); *LimitError; ErrInvalid; ErrUnavailable; an error from data or ctx; the error that
// has ended the writer. A snapshot at the same boundary is replaced. Cancelling ctx does not interrupt a call of
// data.Read.
func (w *Writer) SaveSnapshot(ctx context.Context, at Boundary, data io.Reader, o SnapshotOptions) (SnapshotInfo, error) {
	return w.saveSnapshot(ctx, "SaveSnapshot", at, readFrom(data), o)
}

// WriteSnapshot is like SaveSnapshot, but for a program that encodes its state to an io.Writer. It calls write at
// most once, in the caller's goroutine, and fails if that does. The io.Writer buffers, and must not be used after
// write has returned.
func (w *Writer) WriteSnapshot(ctx context.Context, at Boundary, write func(io.Writer) error, o SnapshotOptions) (SnapshotInfo, error) {
	return w.saveSnapshot(ctx, "WriteSnapshot", at, writtenBy(write), o)
}

func (w *Writer) saveSnapshot(ctx context.Context, method string, at Boundary, data snapshotSource, o SnapshotOptions) (SnapshotInfo, error) {
	generation, err := w.exclusiveGeneration(method)
	if err != nil {
		return SnapshotInfo{}, err
	}
	if err := w.awaitAppendsBefore(ctx, at.next); err != nil {
		return SnapshotInfo{}, fmt.Errorf("save a snapshot of log %q: %w", w.handle.name, err)
	}
	s := snapshotSave{log: w.handle, primary: w, request: api.SnapshotRequest{Generation: generation}}
	info, err := s.save(ctx, at, data, o)
	w.endIfFenced(ctx, err)
	return info, err
}

// SaveSnapshot is like Writer.SaveSnapshot, but for a program that is not the log's primary, such as a
// replica. It fences no writer, and no writer fences it. It reads the entries after the boundary, to find
// large values.
//
// It fails with ErrOtherLog if a reader of this Log has read entries before the boundary that were later lost
// in a restore of the cluster. In that case, get a new Log from Client.Log and rebuild the state.
func (l *Log) SaveSnapshot(ctx context.Context, at Boundary, data io.Reader, o SnapshotOptions) (SnapshotInfo, error) {
	s := snapshotSave{log: l}
	return s.save(ctx, at, readFrom(data), o)
}

// WriteSnapshot is like Writer.WriteSnapshot, but for a program that is not the log's primary: see
// SaveSnapshot.
func (l *Log) WriteSnapshot(ctx context.Context, at Boundary, write func(io.Writer) error, o SnapshotOptions) (SnapshotInfo, error) {
	s := snapshotSave{log: l}
	return s.save(ctx, at, writtenBy(write), o)
}

// snapshotSource passes all bytes of a snapshot to a splitter.
type snapshotSource func(*largevalue.Splitter) error

func readFrom(data io.Reader) snapshotSource {
	return func(s *largevalue.Splitter) error {
		_, err := s.ReadFrom(data)
		return err
	}
}

func writtenBy(write func(io.Writer) error) snapshotSource {
	return func(s *largevalue.Splitter) error { return write(struct{ io.Writer }{s}) } // hides the other methods
}

// snapshotSave is one call of SaveSnapshot.
type snapshotSave struct {
	log     *Log
	primary *Writer // nil for Log.SaveSnapshot
	request api.SnapshotRequest

	inFlight int // 0: snapshotInFlight
}

func (s *snapshotSave) save(ctx context.Context, at Boundary, data snapshotSource, o SnapshotOptions) (_ SnapshotInfo, err error) {
	err = s.log.client.check()
	switch {
	case err != nil:
		return SnapshotInfo{}, err
	case at.next == 0:
		return SnapshotInfo{}, fmt.Errorf("%w: the snapshot has no boundary; LSNs start at 1, so an empty state is Through(0) or Before(1)", ErrInvalid)
	case o.Keep < 0:
		return SnapshotInfo{}, fmt.Errorf("%w: Keep is %d; want 1 to %d, or 0 for the default", ErrInvalid, o.Keep, api.SnapshotsMax)
	case o.Keep > api.SnapshotsMax:
		return SnapshotInfo{}, &LimitError{What: "snapshots to keep", Limit: api.SnapshotsMax, Value: uint64(o.Keep)}
	}
	s.request.Log = s.log.id
	s.request.Snapshot.Next = at.next
	s.request.Snapshot.Metadata = o.Metadata
	s.request.Keep = api.SnapshotsKept(uint32(o.Keep), o.Trim)
	s.request.Trim = o.Trim
	info, err := s.run(ctx, data, o.Codec)
	if trimmed, ok := errors.AsType[*TrimmedError](err); ok && trimmed.LSN == at.next {
		err = fmt.Errorf("a trim or compaction by key has removed entries after its boundary, so save a newer state: %w", err)
	}
	if err != nil {
		return SnapshotInfo{}, fmt.Errorf("save a snapshot of log %q: %w", s.log.name, err)
	}
	return info, nil
}

func (s *snapshotSave) run(ctx context.Context, data snapshotSource, codec Codec) (info SnapshotInfo, err error) {
	s.request.Snapshot.ID, err = s.log.client.service.BeginSnapshot(ctx, s.request)
	if err != nil {
		return SnapshotInfo{}, err
	}
	info, err = s.complete(ctx, data, codec)
	if err != nil {
		aborting, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortWait)
		defer cancel()
		_ = s.log.client.service.AbortSnapshot(aborting, s.log.id, s.request.Snapshot.ID) // if this fails, the snapshot expires
	}
	return info, err
}

// complete stores and commits a snapshot that was begun. A primary looks for large values across the
// boundary first, while few entries follow that. Any other program looks last, to see all that it can.
func (s *snapshotSave) complete(ctx context.Context, data snapshotSource, codec Codec) (_ SnapshotInfo, err error) {
	x := &s.request.Snapshot
	if s.primary != nil {
		x.KeepFrom, err = s.primary.keepFrom(ctx, x.Next)
	} else {
		// One check is enough: a later recovery that keeps the data log also keeps the entries before the boundary.
		err = s.log.checkReadsKept(ctx, x.Next)
	}
	if err != nil {
		return SnapshotInfo{}, err
	}
	if err := s.store(ctx, data, codec); err != nil {
		return SnapshotInfo{}, err
	}
	if s.primary == nil {
		if x.KeepFrom, err = s.log.keepFrom(ctx, x.Next); err != nil {
			return SnapshotInfo{}, err
		}
	}
	return s.commit(ctx)
}

// store appends data to the data log, and completes the request with its length and checksum.
func (s *snapshotSave) store(ctx context.Context, data snapshotSource, codec Codec) error {
	w, err := s.log.dataLog(s.request.Snapshot.ID).Writer(ctx, InFlight(cmp.Or(s.inFlight, snapshotInFlight)), Compress(codec), StopOnError())
	if err != nil {
		return s.explain(ctx, err)
	}
	defer func() {
		w.cancel()    // after a failure, the chunks in flight do not matter
		_ = w.Close() // the splitter has seen the outcome of each chunk
	}()
	splitter := largevalue.NewSplitter(ctx, snapshotChunkBytes, func(chunk []byte) largevalue.PendingChunk {
		return w.AppendAsync(ctx, Entry{Data: chunk})
	})
	readErr := data(splitter)
	appendErr := splitter.Cut() // it repeats an error that is the splitter's, not the data's
	if readErr != nil && appendErr == nil {
		return fmt.Errorf("read its data: %w", readErr)
	}
	if appendErr == nil {
		_ = w.Flush(ctx) // the last batch must not linger; Finish has the error
	}
	sum, err := splitter.Finish()
	if err == nil && sum.Chunks == 0 {
		_, err = w.Append(ctx, nil) // a recovery must find every data log in the bucket
	}
	if err != nil {
		return s.explain(ctx, err)
	}
	s.request.Snapshot.Size = sum.Bytes
	s.request.Snapshot.Chunks = sum.Chunks
	s.request.Snapshot.Checksum = sum.CRC
	return nil
}

// explain converts an error of the data log into one about the snapshot, which is certainly not committed.
func (s *snapshotSave) explain(ctx context.Context, err error) error {
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case s.log.client.check() != nil:
		return s.log.client.explain(ErrClosed)
	case errors.Is(err, ErrUncertain):
		return fmt.Errorf("%w: %v", ErrUnavailable, err)
	case !errors.Is(err, ErrNotFound):
		return err
	}
	// The metadata have deleted the data log. They do that when they fence its writer or delete its log.
	if g := s.request.Generation; g != 0 {
		err = s.log.trimFenced(ctx, g, 0) // this trims nothing
	} else {
		_, err = s.log.KnownSnapshots(ctx)
	}
	switch {
	case errors.Is(err, ErrUncertain):
		return fmt.Errorf("%w: %v", ErrUnavailable, err)
	case err != nil:
		return err
	}
	return fmt.Errorf("%w: the unfinished snapshot was deleted: it got no data for an hour, or four later ones are being saved", ErrInvalid)
}

// commit repeats the commit until it has an answer, so that an election does not waste a long upload.
func (s *snapshotSave) commit(ctx context.Context) (info SnapshotInfo, _ error) {
	policy := retries.CommitSnapshot.OnRetry(func(last error) error {
		if s.log.client.check() != nil {
			return last
		}
		return nil
	})
	err := policy.Call(ctx, func() (err error) {
		info, err = s.log.client.service.CommitSnapshot(ctx, s.request)
		return err
	})
	if err != nil {
		return SnapshotInfo{}, err
	}
	return info, nil
}
