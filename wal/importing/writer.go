package importing

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// Writer is the importer of one log. Its methods return once the Sender has room for the batch, and it sends
// batches again through take-overs and broken connections. An error of the service ends it for good, and comes from
// the next call. It needs no closing. Only Acknowledged is safe for concurrent use.
type Writer struct {
	pipeline pipeline
	next     fragment.LSN
	sent     fragment.LSN // [sent, next) was skipped, and no batch says so yet
	time     fragment.Micros
}

// Next is the first LSN that the Writer has not covered yet. After Open it is the log's tail.
func (w *Writer) Next() fragment.LSN { return w.next }

// Time is that of the last entry. No later entry may be earlier.
func (w *Writer) Time() fragment.Micros { return w.time }

// Acknowledged is the LSN before which the log is durable.
func (w *Writer) Acknowledged() fragment.LSN {
	lsn, _, _ := w.pipeline.state()
	return lsn
}

// Skip says that the source has no entries from Next up to an LSN, for example because they were cleaned, aborted or
// markers. Readers pass over them. A range costs the same whatever its length.
func (w *Writer) Skip(to fragment.LSN) { w.next = max(w.next, to) }

// Append imports the entries of a batch from Next on. The batch must not begin after Next. It must be stamped with its
// LSN and time, for any log, and be decrypted. It may be dense, sparse or one of Kafka records, and may belong to a
// committed transaction. A whole batch is not compressed again. The Writer does not keep or change b.
func (w *Writer) Append(ctx context.Context, b fragment.Batch) error {
	return w.AppendBefore(ctx, b, b.To())
}

// AppendBefore is Append for the entries before an LSN, for example a fork point inside the batch.
func (w *Writer) AppendBefore(ctx context.Context, b fragment.Batch, to fragment.LSN) error {
	to = min(to, b.To())
	switch {
	case b.From() == 0 || b.From() > w.next:
		return fmt.Errorf("%w: a batch begins at LSN %d, but the import is at LSN %d", api.ErrInvalid, b.From(), w.next)
	case to <= w.next:
		return nil
	case b.Count() == 0:
		w.Skip(to)
		return nil
	case b.From() == w.next && b.To() == to:
		return w.put(ctx, b)
	}
	parts, err := cut(b, w.next, to)
	if err != nil {
		return fmt.Errorf("import LSNs [%d, %d): %w", w.next, to, err)
	}
	for _, part := range parts {
		if err := w.Append(ctx, part); err != nil {
			return err
		}
	}
	return nil
}

// put sends a batch that begins at Next, after the skipped range before it.
func (w *Writer) put(ctx context.Context, b fragment.Batch) error {
	// A range has the time of the entry before it, or else of the one after it. Retention trims it with that entry.
	gapTime := w.time
	if gapTime == 0 && !b.Sparse() {
		gapTime = b.Time()
	}
	if err := w.putSkipped(ctx, gapTime); err != nil {
		return err
	}
	if err := w.pipeline.put(ctx, b); err != nil {
		return err
	}
	w.next = b.To()
	w.sent = b.To()
	w.time = b.Time()
	return nil
}

func (w *Writer) putSkipped(ctx context.Context, t fragment.Micros) error {
	if w.sent == w.next {
		return nil
	}
	var none fragment.SparseBuilder
	none.Reset(w.sent)
	b := none.Finish(0, w.next, fragment.BatchMeta{})
	b.Stamp(fragment.Stamp{From: w.sent, Time: t})
	if err := w.pipeline.put(ctx, b); err != nil {
		return err
	}
	w.sent = w.next
	return nil
}

// Push sends a skipped range at the end, which otherwise waits for the next batch. It does not wait for the answer.
func (w *Writer) Push(ctx context.Context) error { return w.putSkipped(ctx, w.time) }

// Flush is Push, and waits until the log is durable up to Next.
func (w *Writer) Flush(ctx context.Context) error {
	if err := w.Push(ctx); err != nil {
		return err
	}
	for {
		acknowledged, changed, err := w.pipeline.state()
		if err != nil || acknowledged >= w.next {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
