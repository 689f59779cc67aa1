package wpd

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/largevalue"
)

// Backward reads towards the start of the log, newest first. A position lies between two entries, so a read
// from Tail begins with the last entry, and one with From(lsn) with the entry before lsn. With Limit it reads a page,
// and From(Reader.Position) gives the next one.
//
// The read ends with the oldest retained entry, or with the entry at To, or with the first one from Until on. After a
// *DataLossError it goes on before the lost entries. It fails with ErrInvalid from Earliest or Last, and with Follow,
// OnCaughtUp, Restore or a cursor.
func Backward() ReadOption { return func(o *api.ReaderOptions) { o.Request.Backward = true } }

// checkBackward refuses the options that only the client knows of.
func checkBackward(o api.ReaderOptions) error {
	if o.Request.Backward && (o.OnCaughtUp != nil || o.Restore != nil) {
		return fmt.Errorf("%w: Backward cannot be combined with OnCaughtUp or Restore", ErrInvalid)
	}
	return nil
}

// backwardState is what a Reader with Backward has in addition.
type backwardState struct {
	entries api.Reversed // of the open batch
	from    LSN          // of the open batch; 0: none is open

	passedChunks bool // the stream's limit has counted them

	// As in api.Chunk. A stream that is opened again does not know them.
	openTransaction, tailUnconfirmed bool
}

// previous is Next for a backward reader without a filter.
func (r *Reader) previous(ctx context.Context) (Entry, error) {
	for {
		if e := (Entry{}); r.previousInBatch(&e) {
			return e, nil
		}
		if err := r.retreat(ctx); err != nil {
			return Entry{}, err
		}
	}
}

// previousBatch is NextBatch for such a reader.
func (r *Reader) previousBatch(ctx context.Context) ([]Entry, error) {
	e, err := r.previous(ctx)
	if err != nil {
		return nil, err
	}
	r.batch = append(r.batch[:0], e)
	for len(r.batch) < fragment.BatchEntriesMax && r.previousInBatch(&e) {
		r.batch = append(r.batch, e)
	}
	return r.batch, nil
}

// previousInBatch puts the open batch's last entry before pos into out, and reports whether there is one.
func (r *Reader) previousInBatch(out *Entry) bool {
	b := r.backward
	for b.from != 0 && r.done == nil && (r.noLimit || r.left > 0) {
		m := b.entries.Last()
		if m == nil {
			r.pos = b.from
			b.from = 0
			return false
		}
		isChunk := false
		if len(m.Headers) > 0 && !r.warner.options.AsStored {
			if r.done = r.unexpectedValue(m.LSN, m.Headers); r.done != nil {
				r.pos = m.LSN + 1
				return false
			}
			isChunk = largevalue.IsChunk(m.Headers)
		}
		b.entries.Drop()
		r.pos = m.LSN
		if isChunk {
			b.passedChunks = true
			continue
		}
		r.deliver(out, m.Entry, m.LSN, m.Time)
		return true
	}
	return false
}

// retreat takes one step towards the batch that ends at pos, after previousInBatch has found no entry.
func (r *Reader) retreat(ctx context.Context) error {
	if r.done != nil {
		return r.done
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	limited := !r.noLimit && r.left == 0
	chunkIsRead := r.chunk.To == 0 || r.pos <= r.chunk.From
	// Only the end of a stream tells whether the read has started before acknowledged entries.
	mayHaveStartedEarly := r.unlimited != nil && !r.warner.options.Request.Level.Linearizable
	switch {
	case limited && !mayHaveStartedEarly:
		return r.finishBackward()
	case limited || chunkIsRead:
		return r.fetchBackward(ctx)
	case len(r.chunk.Batches) == 0:
		return r.lostFrom(r.chunk.From, errMissing)
	}
	last := len(r.chunk.Batches) - 1
	b := r.chunk.Batches[last]
	if b.To() < r.pos {
		return r.lostFrom(max(b.To(), r.chunk.From), errMissing)
	}
	r.chunk.Batches = r.chunk.Batches[:last]
	from := min(max(b.From(), r.chunk.From), r.pos)
	entries, err := r.openEntries(b, from)
	if err != nil {
		return r.lostFrom(from, err)
	}
	r.backward.from = from
	intactTo, err := r.backward.entries.Reset(entries, from, r.pos)
	if err != nil {
		return r.lostFrom(intactTo, err)
	}
	return nil
}

// fetchBackward asks for the chunk that ends at pos.
func (r *Reader) fetchBackward(ctx context.Context) error {
	b := r.backward
	b.from = 0
	r.freeChunk()
	r.chunk = api.Chunk{}
	c, err := whileOpen(ctx, r.client, r.stream.Next)
	r.noteIncarnation()
	b.openTransaction = b.openTransaction || c.OpenTransaction
	b.tailUnconfirmed = b.tailUnconfirmed || c.TailUnconfirmed
	limitCountedChunks := r.unlimited != nil && b.passedChunks && r.left > 0
	switch {
	case err == nil:
		r.warner.notePassed(c.To-c.From, c.Count(), c.Cleaned)
		r.chunk = c
		r.tail, r.age = c.Tail, c.Age
		if c.To < r.pos {
			return r.lostFrom(c.To, errMissing)
		}
	case errors.Is(err, io.EOF) && limitCountedChunks:
		return r.dropLimit(ctx)
	case errors.Is(err, io.EOF):
		return r.finishBackward()
	case errs.Has[*DataLossError](err):
		r.pos = min(r.pos, r.stream.Position())
	}
	return err
}

// lostFrom skips the unreadable entries from an LSN up to pos, and returns the error that reports them.
func (r *Reader) lostFrom(from LSN, err error) error {
	loss := &DataLossError{Log: r.log, From: from, To: r.pos, Err: err}
	r.pos = from
	return loss
}

// finishBackward ends a backward read. What it may lack lies after its start.
func (r *Reader) finishBackward() error {
	w, b := &r.warner, r.backward
	limit := w.options.Request.Limit
	limited := limit != 0 && (r.filter == nil && r.left == 0 || r.Counts().Matched >= limit)
	var err error
	if replaced := w.deletions.ReplacedBackward(w.cleanedTo); replaced != nil && !limited {
		err = w.warn(replacedValues, replaced)
	}
	if err == nil {
		err = w.end(w.deletions.NeededFrom, b.openTransaction, b.tailUnconfirmed)
	}
	r.done = err
	return err
}
