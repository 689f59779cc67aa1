package wpd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// TrimBefore drops all entries that were appended before t, and returns the oldest retained LSN. It
// is durable on return. Errors: *HeldError (nothing is trimmed then), ErrDeleted.
func (l *Log) TrimBefore(ctx context.Context, t time.Time) (LSN, error) {
	if err := l.client.check(); err != nil {
		return 0, err
	}
	return l.client.service.TrimByTime(ctx, logservice.TrimByTime{Log: l.id, Before: microsOf(t)})
}

// Hold keeps the entries from an LSN on until Release: neither retention nor Trim drops them, and
// the log can't be deleted. If from is 0, the hold starts at the oldest retained LSN; from may also
// be beyond the tail. An existing hold with that name is moved. Names follow the rules for log
// names, and a log has at most 256 holds. Errors: *TrimmedError, ErrInvalid,
// ErrDeleted.
func (l *Log) Hold(ctx context.Context, name string, from LSN) (Hold, error) {
	if err := l.client.check(); err != nil {
		return Hold{}, err
	}
	return l.client.service.SetHold(ctx, l.id, Hold{Name: name, From: from})
}

// Release removes a hold. Errors: ErrNotFound, ErrDeleted.
func (l *Log) Release(ctx context.Context, name string) error {
	if err := l.client.check(); err != nil {
		return err
	}
	return l.client.service.ReleaseHold(ctx, l.id, name)
}

// RecoveryHold is the name of the hold that a recovery uses to pause retention. If the recovery
// finds expired entries, it puts the hold on every log that has a limit or an expiry, or is
// compacted by key.
const RecoveryHold = api.RecoveryHold

// releasesAtOnce lets the releases of many holds share their writes of the metadata.
const releasesAtOnce = 32

// ResumeRetention releases RecoveryHold on all logs, and returns how many it resumed. The next cycle removes what
// has expired. ResumeRetention skips logs that are still importing, because retention would remove what a restore
// has yet to complete. It needs the metrics permission, and the trim permission on the logs that it resumes. After
// an error, the count covers the logs that are known to be resumed, and the call can be repeated. Errors:
// ErrNotAllowed.
func (c *Client) ResumeRetention(ctx context.Context) (logs int, _ error) {
	if err := c.check(); err != nil {
		return 0, err
	}
	paused, err := c.pausedLogs(ctx)
	if err != nil {
		return 0, err
	}
	var resumed atomic.Int64
	var releases errgroup.Group
	releases.SetLimit(releasesAtOnce)
	for id, name := range paused {
		releases.Go(func() error {
			if err := c.service.ReleaseHold(ctx, id, RecoveryHold); err != nil && !errors.Is(err, ErrNotFound) {
				return fmt.Errorf("resume the retention of log %q: %w", name, err)
			}
			resumed.Add(1)
			return nil
		})
	}
	err = releases.Wait()
	return int(resumed.Load()), err
}

// pausedLogs returns the names of the logs that have RecoveryHold and are not importing. It fails unless the caller
// may list all that have the hold.
func (c *Client) pausedLogs(ctx context.Context) (map[LogID]string, error) {
	paused := make(map[LogID]string)
	var listed uint64
	for info, err := range c.KnownLogs(ctx, "") {
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(info.Holds, func(h Hold) bool { return h.Name == RecoveryHold }) {
			continue
		}
		listed++
		if !info.Importing {
			paused[info.ID] = info.Name
		}
	}
	status, err := c.GCStatus(ctx)
	if err != nil {
		return nil, fmt.Errorf("count the logs whose retention is paused: %w", err)
	}
	if status.RetentionPaused > listed {
		return nil, fmt.Errorf("%w: retention is paused for %d logs, of which the caller may list %d", ErrNotAllowed, status.RetentionPaused, listed)
	}
	return paused, nil
}

// valueSpans remembers where the large values of an exclusive writer lie, so that its own trims do not
// cut through one. A snapshot's boundary may lie between the chunks of a value that it does not include.
// Each new value drops the spans that are trimmed, so their number follows the log's content. It is safe
// for concurrent use.
type valueSpans struct {
	mu    sync.Mutex
	spans []*valueSpan // in the order in which the appends began
}

// valueSpan is guarded by valueSpans.mu. A span with final 0 covers nothing.
type valueSpan struct {
	first LSN // of the first chunk, or lower while the append goes on
	final LSN // of the final entry; the highest LSN while the append goes on
}

// begin adds the span of a value whose chunks are about to be appended to a log.
func (s *valueSpans) begin(log LogInfo) *valueSpan {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.spans) > 0 && s.spans[0].final < log.First {
		s.spans[0] = nil
		s.spans = s.spans[1:]
	}
	span := &valueSpan{first: log.Tail, final: math.MaxUint64}
	s.spans = append(s.spans, span)
	return span
}

// end gives a span its LSNs; final is 0 if the value is not stored. span may be nil.
func (s *valueSpans) end(span *valueSpan, first, final LSN) {
	if span == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	span.first, span.final = first, final
}

// trimPoint returns the highest LSN up to before at which a trim leaves each value whole or drops it.
func (s *valueSpans) trimPoint(before LSN) LSN {
	s.mu.Lock()
	defer s.mu.Unlock()
	latestFirst := slices.SortedFunc(slices.Values(s.spans), func(a, b *valueSpan) int { return cmp.Compare(b.first, a.first) })
	for _, span := range latestFirst {
		if span.first < before && before <= span.final {
			before = span.first
		}
	}
	return before
}

// Trim is like Log.Trim, but for an exclusive writer: it trims only if the writer is not fenced. Once a
// successor's Log.Writer has returned, no trim of this writer takes effect, however long it was delayed.
// Errors: *FencedError (it ends the writer), *BeyondTailError, *HeldError,
// ErrInvalid (the writer is not exclusive), ErrUnavailable, ErrUncertain,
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
	if err := l.client.check(); err != nil {
		return err
	}
	return l.client.service.TrimFenced(ctx, l.id, g, before)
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
