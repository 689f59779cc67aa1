package wpd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/contract/largevalue"
)

// spanCloseWait bounds one attempt to close a span, and how long AppendValue waits for that.
const spanCloseWait = 10 * time.Second

// recordedSpan keeps the span of a value in the log's metadata while the value is appended, so that no
// other program's trim cuts through it. Not safe for concurrent use.
type recordedSpan struct {
	writer  *Writer
	service largevalue.Spans // nil: the service records no spans
	span    largevalue.Span
	renewed time.Time // zero: it was never sent
}

// newRecordedSpan makes no call. first is the log's tail.
func newRecordedSpan(w *Writer, id largevalue.ID, first LSN) *recordedSpan {
	s := &recordedSpan{writer: w, span: largevalue.Span{Log: w.log, Value: id.Short(), First: first, Open: true}}
	s.service, _ = w.client.service.(largevalue.Spans)
	return s
}

// keepOpen opens the span, or renews it long before it expires. Like an append, it waits for a service that is unavailable.
func (s *recordedSpan) keepOpen(ctx context.Context) error {
	if s.service == nil || time.Since(s.renewed) < largevalue.IdleMax/4 {
		return nil
	}
	s.renewed = time.Now()
	err := s.writer.whileUnavailable(ctx, func() error { return s.service.SetValueSpan(ctx, s.span) })
	if errs.Has[*LevelError](err) || errors.Is(err, ErrInvalid) { // the cluster or the node is too old for spans
		s.service = nil
		return nil
	}
	if err != nil {
		return fmt.Errorf("protect it from trims: %w", err)
	}
	return nil
}

// close ends the span of a value whose final entry is at last; 0 means that it is certainly not stored.
// An open span holds back trims, so the attempts go on in the background.
func (s *recordedSpan) close(ctx context.Context, value largevalue.Value, last LSN) {
	if s.service == nil || s.renewed.IsZero() {
		return
	}
	closed := largevalue.Span{Log: s.span.Log, Value: s.span.Value}
	if last != 0 && !value.Contiguous(last) {
		closed.First, closed.Last = value.First, last
	}
	done := make(chan struct{})
	s.writer.goCloseSpan(func() {
		defer close(done)
		s.sendUntilAnswered(closed)
	})
	select {
	case <-done:
	case <-ctx.Done():
	case <-time.After(spanCloseWait):
	}
}

// sendUntilAnswered gives up spanCloseWait after the writer has ended, or when the client is closed. The span
// then expires, and still protects its value until then.
func (s *recordedSpan) sendUntilAnswered(span largevalue.Span) {
	ctx := s.writer.client.reads
	var ended time.Time
	for attempt := 0; ended.IsZero() || time.Since(ended) < spanCloseWait; attempt++ {
		limited, cancel := context.WithTimeout(ctx, spanCloseWait)
		err := s.service.SetValueSpan(limited, span)
		unanswered := errors.Is(err, ErrUnavailable) || err != nil && limited.Err() != nil
		cancel()
		if !unanswered || retry.Sleep(ctx, backoff.Jittered(attempt)) != nil {
			return
		}
		if ended.IsZero() && s.writer.Err() != nil {
			ended = time.Now()
		}
	}
}

// goCloseSpan starts f. Close waits for it, unless the writer has ended already.
func (w *Writer) goCloseSpan(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		go f()
		return
	}
	w.spanClosers.Go(f)
}

// whileUnavailable repeats a call until the service answers it, or ctx or the writer ends.
func (w *Writer) whileUnavailable(ctx context.Context, call func() error) error {
	for attempt := 0; ; attempt++ {
		err := call()
		if !errors.Is(err, ErrUnavailable) {
			return err
		}
		if err := w.Err(); err != nil {
			return err
		}
		if ended := retry.Sleep(ctx, backoff.Jittered(attempt)); ended != nil {
			return fmt.Errorf("%w: %w", err, ended)
		}
	}
}
