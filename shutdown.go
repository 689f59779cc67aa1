package wpd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
)

// Shutdown is Close with a time limit: when ctx ends, appends without an answer are given
// up, and the error Is ErrUncertain and ctx.Err().
//
// It reports only on appends that were under way when it was called. The error of an
// earlier AppendAsync stays with its Pending and with Writer.Close.
func (c *Client) Shutdown(ctx context.Context) error {
	return c.close(func(w *Writer) error { return w.shutdown(ctx) })
}

// close closes the open writers concurrently, and then the service.
func (c *Client) close(closeWriter func(*Writer) error) error {
	c.mu.Lock()
	c.closed = true
	var writers []*Writer
	for w := range c.writers {
		writers = append(writers, w)
	}
	c.mu.Unlock()

	errs := make([]error, len(writers))
	var wg sync.WaitGroup
	for i, w := range writers {
		wg.Go(func() { errs[i] = closeWriter(w) })
	}
	wg.Wait()
	c.endReads()
	c.watched.wg.Wait()
	return errors.Join(append(errs, c.closeService())...)
}

// closeAll calls closers, the last one first.
func closeAll(closers []func() error) error {
	var errs []error
	for _, closer := range slices.Backward(closers) {
		errs = append(errs, closer())
	}
	return errors.Join(errs...)
}

// shutdown closes the writer, and returns the first failure of the batches that were under way.
func (w *Writer) shutdown(ctx context.Context) error {
	w.mu.Lock()
	closing := errors.Is(w.err, ErrClosed) // Close was called already, or the service is closed
	w.stopLocked(ErrClosed)
	w.batcher.closeBatch()
	underWay := slices.DeleteFunc(slices.Concat(w.pipeline.flight, w.batcher.queue), func(b *batch) bool { return b.settled })
	w.mu.Unlock()

	// Close also gives the producer back, which is not worth waiting for beyond ctx.
	closed := w.ended
	if !closing {
		closed = make(chan struct{})
		go func() {
			defer close(closed)
			_ = w.Close() // it keeps its error for the writer's owner
		}()
	}
	select {
	case <-closed:
	case <-ctx.Done():
		w.cancel()
		<-w.ended
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	for _, b := range underWay {
		// A refusal of a blocking append has reached its caller.
		if b.err != nil && !errors.Is(b.err, ErrStored) && (b.async || errors.Is(b.err, ErrUncertain)) {
			err := fmt.Errorf("close a writer of log %q: %w", w.handle.name, b.err)
			if ctx.Err() != nil {
				return fmt.Errorf("%w: %w", err, ctx.Err())
			}
			return err
		}
	}
	return nil
}
