package wpd

import (
	"context"
	"fmt"
	"iter"

	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// Cursor is a named, durable position of a consumer in a log.
//
// Its definition:
//
//	type Cursor struct {
//		Name    string
//		Next    LSN       // of the first entry that is not consumed yet
//		Epoch   uint64    // of the reader that may commit; it never repeats for a name
//		Hold    bool      // the entries from Next on are not trimmed
//		Updated time.Time // when Next was last changed
//		// Lag and Trimmed are set only when a cursor is looked up or listed.
//		Lag     uint64 // LSNs from Next to the tail, including transaction markers and those without an entry
//		Trimmed bool   // Next lies below the oldest retained LSN, so a reader gets a *TrimmedError
//		// Created is set only in the answer to the open that has created the cursor, not in lookups and lists.
//		Created bool
//		// TombstonesFrom is set only in the answer to an open. The cursor's readers hold no value that a tombstone
//		// below this LSN deletes.
//		TombstonesFrom LSN
//	}
type Cursor = api.Cursor

// CursorReader is a Reader that starts at a cursor and can move it. Close does not commit.
// CommitTo may be called from any goroutine.
type CursorReader struct {
	*Reader
	log   *Log
	name  string
	epoch uint64

	skipLost bool
	holds    bool // the cursor held back retention when the reader was opened
}

// SkipLost lets a CursorReader commit past entries that it has reported as lost. The cursor then
// does not return them, even after a repair. Other readers ignore it.
func SkipLost() ReadOption { return func(o *api.ReaderOptions) { o.SkipLost = true } }

// CursorReader opens a reader at the cursor's position, and fences the cursor's earlier readers: their commits
// fail from now on. A cursor that does not exist is created at start. Its name has 1 to 128 characters of A-Z
// a-z 0-9 . _ -, and does not begin with a dot. Errors: those of Reader, with a *TrimmedError if the log was
// trimmed past the cursor; *LimitError; ErrInvalid for Restore.
func (l *Log) CursorReader(ctx context.Context, name string, start Position, opts ...ReadOption) (*CursorReader, error) {
	at, err := l.cursorStart(start)
	if err != nil {
		return nil, err
	}
	o := makeOptions(opts)
	if o.Restore != nil { // a new cursor begins at the oldest retained LSN, and so would pass for a state with all earlier entries
		return nil, fmt.Errorf("%w: a CursorReader takes no Restore, because a cursor does not say which entries a state includes; "+
			"store the position with the state, and pass it to Log.Reader", ErrInvalid)
	}
	if o.Request.Backward {
		return nil, fmt.Errorf("%w: a cursor moves only forwards, so a CursorReader takes no Backward", ErrInvalid)
	}
	if err := l.checkFilter(ctx, o); err != nil {
		return nil, err
	}
	c, err := l.client.service.OpenCursor(ctx, l.id, name, at)
	if err != nil {
		return nil, l.client.explain(err)
	}
	r, err := l.Reader(ctx, Resume(c.Next, c.TombstonesFrom), opts...)
	if err != nil {
		return nil, fmt.Errorf("cursor %s: %w", name, err)
	}
	if c.Created {
		r.warner.deletions.Start(start.from)
	}
	return &CursorReader{Reader: r, log: l, name: name, epoch: c.Epoch, skipLost: o.SkipLost, holds: c.Hold}, nil
}

// Commit moves the cursor past all entries that the reader has returned or filtered out. Errors:
// those of CommitTo.
func (r *CursorReader) Commit(ctx context.Context) error { return r.CommitTo(ctx, r.Position()) }

// CommitTo moves the cursor forward to next, the LSN of the first entry that is not consumed. It is
// durable on return. A position before the cursor changes nothing. Errors: *FencedError (a newer
// reader was opened, or SetCursor was called), ErrNotFound (the cursor was deleted),
// *BeyondTailError (also if the cluster was restored from a copy that ends before next),
// ErrDeleted; ErrUnavailable and ErrUncertain, after which the call can be repeated.
//
// Without SkipLost, the cursor stops at the first loss that the reader has reported, because a
// repair may bring those entries back. A commit beyond it moves the cursor up to the loss, and
// returns that *DataLossError. A cursor with a hold stays before the chunks of a large value that
// is not consumed yet, unless it has consumed an entry between them.
func (r *CursorReader) CommitTo(ctx context.Context, next LSN) error {
	if loss := r.firstLoss.Load(); loss != nil && !r.skipLost && next > loss.From {
		if err := r.CommitTo(ctx, loss.From); err != nil {
			return err
		}
		return fmt.Errorf("cursor %s does not pass LSN %d without SkipLost: %w", r.name, loss.From, loss)
	}
	if err := r.log.client.check(); err != nil {
		return err
	}
	if r.holds {
		next = r.values.beforeChunks(next)
	}
	_, err := r.log.client.service.CommitCursor(ctx, logservice.Commit{Log: r.log.id, Name: r.name, Epoch: r.epoch, Next: next, Incarnation: r.incarnation.Load()})
	return r.log.client.explain(err)
}

// SetCursor creates a cursor or moves it in either direction, and fences its reader. Errors:
// *TrimmedError, *BeyondTailError, *LimitError, ErrInvalid, ErrDeleted, ErrUncertain.
func (l *Log) SetCursor(ctx context.Context, name string, to Position) (Cursor, error) {
	at, err := l.cursorStart(to)
	if err != nil {
		return Cursor{}, err
	}
	c, err := l.client.service.SetCursor(ctx, l.id, name, at, nil)
	return c, l.client.explain(err)
}

// HoldCursor sets whether a cursor holds back retention. While it does, the entries from the cursor
// on are not trimmed, and the log can't be deleted. Errors: ErrNotFound, *TrimmedError, ErrDeleted,
// ErrUncertain.
func (l *Log) HoldCursor(ctx context.Context, name string, hold bool) (Cursor, error) {
	if err := l.client.check(); err != nil {
		return Cursor{}, err
	}
	c, err := l.client.service.SetCursor(ctx, l.id, name, api.CursorStays, &hold)
	return c, l.client.explain(err)
}

// DeleteCursor removes a cursor. Errors: ErrNotFound, ErrDeleted, ErrUncertain.
func (l *Log) DeleteCursor(ctx context.Context, name string) error {
	if err := l.client.check(); err != nil {
		return err
	}
	return l.client.explain(l.client.service.DeleteCursor(ctx, l.id, name))
}

// Cursor returns a cursor with its lag. Errors: ErrNotFound, ErrDeleted.
func (l *Log) Cursor(ctx context.Context, name string) (Cursor, error) {
	if err := l.client.check(); err != nil {
		return Cursor{}, err
	}
	c, err := l.client.service.Cursor(ctx, l.id, name)
	return c, l.client.explain(err)
}

// Cursors lists the log's cursors by name, with their lag. It ends after an error.
func (l *Log) Cursors(ctx context.Context) iter.Seq2[Cursor, error] {
	return pages(func(after string) ([]Cursor, error) {
		if err := l.client.check(); err != nil {
			return nil, err
		}
		page, err := l.client.service.Cursors(ctx, l.id, after, 0)
		return page, l.client.explain(err)
	}, func(c Cursor) string { return c.Name })
}

func (l *Log) cursorStart(p Position) (api.CursorStart, error) {
	at := api.CursorStart{From: p.from, Value: p.value}
	if p.from == api.FromTime {
		at.Time = max(microsOf(p.time), 0)
	}
	if at == api.CursorStays {
		return at, fmt.Errorf("%w: From(0); LSNs start at 1", ErrInvalid)
	}
	return at, l.client.check()
}
