package wpd

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
)

// Trim is Log.Trim for an exclusive writer: it trims only if the writer is not fenced. Once a successor's
// Log.Writer has returned, no trim of this writer takes effect, however long it was delayed. It needs feature
// level 6. Errors: *FencedError (it ends the writer), *BeyondTailError, *HeldError, *LevelError,
// ErrInvalid (the writer is not exclusive, or the node is of an earlier release), ErrUnavailable, ErrUncertain,
// and the error that has ended the writer.
//
// If the trim would cut through a large value, it ends before the first chunk of that value.
func (w *Writer) Trim(ctx context.Context, before LSN) error {
	generation, err := w.exclusiveGeneration("Trim")
	if err != nil {
		return err
	}
	if err := w.awaitAppendsBefore(ctx, before); err != nil {
		return fmt.Errorf("trim: %w", err)
	}
	err = w.handle.trimFenced(ctx, generation, w.values.trimPoint(before))
	w.endIfFenced(ctx, err)
	return err
}

// endIfFenced ends the writer after a trim or a snapshot was refused. It asks the service, because a
// *FencedError may also come from the source of a snapshot's data, and concern another writer.
func (w *Writer) endIfFenced(ctx context.Context, err error) {
	if errs.Has[*FencedError](err) {
		_ = w.Confirm(ctx) // the caller has the first error
	}
}

func (l *Log) trimFenced(ctx context.Context, g fragment.Generation, before LSN) error {
	trimmer, err := serviceAs[api.FencedTrimmer](l.client)
	if err != nil {
		return err
	}
	return trimmer.TrimFenced(ctx, l.id, g, before)
}

// exclusiveGeneration returns the generation by which the metadata fence a method of this writer.
// They do not know the epochs of producers, which fence other writers.
func (w *Writer) exclusiveGeneration(method string) (fragment.Generation, error) {
	if !w.exclusive {
		return 0, fmt.Errorf("%w: Writer.%s needs a writer with Exclusive or ExclusiveAt; Log.%[2]s needs none", ErrInvalid, method)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.pipeline.generation, w.err
}
