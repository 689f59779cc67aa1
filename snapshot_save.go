package wpd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/largevalue"
	"github.com/wpd-io/wpd/wal/retries"
)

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
