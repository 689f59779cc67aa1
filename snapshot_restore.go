package wpd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/wpd-io/wpd/internal/base/eof"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
)

// Restore makes a reader use the log's snapshots. It calls load, which must replace the program's whole
// state with the snapshot, and then returns the entries after that snapshot. It does so:
//
//   - when it is opened at Earliest or From(1), if the log has a snapshot;
//   - whenever the entries at its position are trimmed, for example because a replica has fallen behind;
//   - whenever compaction by key has removed tombstones that the state needs;
//   - in the call after Log.OpenValue has failed with a *TrimmedError, for an entry that the last call returned;
//   - again, if a newer snapshot has replaced the one that load was reading.
//
// A restore that is overtaken, or takes more than ten seconds, pins its snapshot until the reader has caught up.
// Newer snapshots then neither replace it nor trim the entries after it.
//
// load runs inside Log.Reader, Next or NextBatch, whose ctx bounds it. If load fails, that call returns the error,
// and the state must not be used until a later load has succeeded. If entries are trimmed and no snapshot includes
// them, the error is a *TrimmedError, even at Earliest. For tombstones it is a *MissedDeletionsError, even with
// AllowIncomplete. A damaged snapshot is an error too. With To, only snapshots up to that LSN count. Positions other than
// Earliest and From fail with ErrInvalid, and so do Until, Limit, filters and cursors.
func Restore(load func(*Snapshot) error) ReadOption {
	erased := func(s any) error { return load(s.(*Snapshot)) }
	return func(o *api.ReaderOptions) { o.Restore = &erased }
}

// restorer is the part of a Reader that has the option Restore.
type restorer struct {
	log     *Log
	options api.ReaderOptions

	loaded      bool          // the state is from a snapshot
	incarnation uint64        // of the cluster that this snapshot was read from; 0: unknown
	deletions   api.Deletions // matters until a snapshot is loaded
	gap         stateGap      // no entry is returned until a snapshot has filled it

	// These are zero unless a load has begun, and the reader has not caught up since.
	attempts int          // calls of load
	pin      *snapshotPin // of the last snapshot
	tail     LSN          // of the log, as far as the reader knows

	mu           sync.Mutex // any goroutine may open values
	returnedFrom LSN        // where the reader's last call began
	trimmedValue stateGap   // the first value from there on that the program could not read
}

// stateGap is an entry that the program's state needs, and that the log no longer has. The zero value is none.
type stateGap struct {
	last  LSN   // a snapshot must include this LSN
	cause error // what the reader returns if none does
}

// openRestoring is openReader with the option Restore.
func openRestoring(ctx context.Context, l *Log, p Position, o api.ReaderOptions) (*Reader, error) {
	if p.from == api.FromEarliest {
		p = From(1)
	}
	if p.from != api.FromLSN || o.Filters() || o.Request.Until != 0 || o.Request.Limit != 0 {
		return nil, fmt.Errorf("%w: Restore needs a read of all entries: it starts at Earliest or From, and has no Until, Limit or filter", ErrInvalid)
	}
	x := &restorer{log: l, options: o, deletions: api.Deletions{NeededFrom: p.tombstonesFrom}}
	r, err := x.open(ctx, LSN(p.value))
	if err != nil {
		x.pin.stop()
		return nil, err
	}
	r.restorer = x
	x.beginCall(r.pos)
	l.reads.addRestorer(x)
	return r, nil
}

// open opens a reader for a program whose state includes the entries before from.
func (x *restorer) open(ctx context.Context, from LSN) (*Reader, error) {
	if from == 1 {
		next, err := x.loadNewest(ctx, from)
		if err != nil {
			return nil, err
		}
		from = cmp.Or(next, from)
	}
	for {
		o := x.options
		o.Request.Level.Incarnation = x.incarnation // the cluster may have been restored during a long load
		r, err := openReader(ctx, x.log, From(from), o)
		if err == nil && x.attempts > 0 {
			// A follower of an idle log gets no response that tells the tail. After an error the pin only lasts longer.
			x.tail, _ = x.log.Tail(ctx)
		}
		if !errs.Has[*TrimmedError](err) {
			return r, err
		}
		next, failed := x.loadNewest(ctx, from+1)
		if next == 0 {
			return nil, cmp.Or(failed, err)
		}
		from = next
	}
}

// loadNewest has the program load the newest snapshot, and returns its Next. It returns 0 and leaves
// the state as it is if there is none whose Next is at least lowest.
func (x *restorer) loadNewest(ctx context.Context, lowest LSN) (LSN, error) {
	var overtaken error
	chosen := func(s SnapshotInfo) {
		if x.attempts > 0 && s.Next >= lowest {
			x.pinAtOnce(ctx, s.ID)
		}
	}
	for {
		s, err := x.log.openNewestSnapshot(ctx, x.options.Request.To, chosen)
		if s == nil {
			return 0, cmp.Or(err, overtaken)
		}
		if s.info.Next < lowest {
			return 0, errors.Join(overtaken, s.Close())
		}
		x.attempts++
		x.tail = 0
		x.pin.stop()
		x.pin, s.pin = s.pin, nil
		s.lent = true
		err = (*x.options.Restore)(s)
		if err == nil {
			_, err = s.WriteTo(io.Discard) // a decoder may stop before the end, where the checksum is verified
		}
		// load may hide the snapshot's error in its own, or ignore it.
		failure := s.err
		_ = s.free() // a reader has nothing to lose
		switch {
		case errors.Is(failure, ErrSnapshotGone):
			overtaken = failure
		case failure != nil:
			return 0, failure
		case err != nil:
			return 0, eof.Hide(fmt.Errorf("load snapshot %d of log %q: %w", s.info.ID, x.log.name, err))
		default:
			x.loaded = true
			x.incarnation = s.incarnation()
			return s.info.Next, nil
		}
	}
}

// attemptsBeforeWarning includes one without a pin, and one whose pin has not helped.
const attemptsBeforeWarning = 2

// pinAtOnce is for a snapshot that follows a restore which was overtaken. The restore goes on even without the pin.
func (x *restorer) pinAtOnce(ctx context.Context, id LogID) {
	err := x.log.pinSnapshot(ctx, id)
	if logger := x.log.client.logger; logger != nil && x.attempts == attemptsBeforeWarning {
		logger.Warn("a restore was overtaken again: keep more snapshots, and trim the log only by saving them", "log", x.log.name, "pin_error", err)
	}
}

// noteProgress ends the pin once the reader has caught up, or has ended.
func (x *restorer) noteProgress(r *Reader) {
	if x.attempts == 0 || x.gap.cause != nil {
		return
	}
	x.tail = max(x.tail, r.tail)
	if r.done != nil || x.tail != 0 && r.pos >= x.tail {
		x.pin.stop()
		x.pin = nil
		x.attempts = 0
		x.tail = 0
	}
}

// missesDeletions reports whether the state may keep deleted keys if the reader goes on from an LSN.
func (x *restorer) missesDeletions(at LSN, part api.CleanedPart) bool {
	if x.loaded { // unlike the cleaned part, a snapshot may have keys that were deleted later
		return part.DroppedTombstone >= at
	}
	return x.deletions.Observe(at, part)
}

// noteTrimmedValue ignores the values of earlier calls, which a program may look up at any time.
func (x *restorer) noteTrimmedValue(lsn LSN, cause *TrimmedError) {
	x.mu.Lock()
	defer x.mu.Unlock()
	first := x.trimmedValue.cause == nil || lsn < x.trimmedValue.last
	if lsn >= x.returnedFrom && first {
		x.trimmedValue = stateGap{last: lsn, cause: fmt.Errorf("the value at LSN %d: %w", lsn, cause)}
	}
}

// beginCall notes that the reader returns entries from an LSN on. It returns the trimmed value of the call before.
func (x *restorer) beginCall(from LSN) stateGap {
	x.mu.Lock()
	defer x.mu.Unlock()
	value := x.trimmedValue
	x.trimmedValue = stateGap{}
	x.returnedFrom = from
	return value
}

// fillGap begins each call of a reader with Restore. It loads a snapshot if the state is known to lack an entry.
func (r *Reader) fillGap(ctx context.Context) error {
	x := r.restorer
	value := x.beginCall(r.pos)
	switch {
	case x.gap.cause != nil:
		return r.restore(ctx, x.gap)
	case value.cause != nil && value.last < r.pos:
		return r.restore(ctx, value)
	}
	return nil
}

// restore continues the reader after the newest snapshot, which must fill a gap. If that fails, the
// reader's next call tries again.
func (r *Reader) restore(ctx context.Context, gap stateGap) error {
	x := r.restorer
	x.gap = gap
	if err := ctx.Err(); err != nil {
		return err
	}
	later, err := whileOpen(ctx, r.client, func(ctx context.Context) (*Reader, error) {
		next, err := x.loadNewest(ctx, gap.last+1)
		if next == 0 {
			return nil, cmp.Or(err, gap.cause)
		}
		return x.open(ctx, next)
	})
	if err != nil {
		x.pin.stop() // the next call begins with the newest snapshot
	}
	if errs.Has[*DataLossError](err) { // from Next, that type would say that the read goes on after the loss
		return fmt.Errorf("%w, and the snapshot cannot be read: %v", gap.cause, err)
	}
	if err != nil {
		return err
	}
	x.gap = stateGap{}
	x.beginCall(later.pos)
	return r.continueAs(later)
}

// continueAs drops what the reader has fetched, and takes over the stream of a new reader.
func (r *Reader) continueAs(later *Reader) error {
	old := r.stream
	r.freeChunk()
	r.chunk = api.Chunk{}
	r.end = 0
	r.done = nil
	r.warner.cleanedTo = 0
	r.stream = later.stream
	r.remote = later.remote
	r.pos = later.pos
	r.noteReached(r.pos)
	return old.Close()
}

// incarnation returns that of the cluster from which the snapshot was read, or 0.
func (s *Snapshot) incarnation() uint64 {
	if s.entries == nil {
		return 0
	}
	return s.entries.incarnation.Load()
}
