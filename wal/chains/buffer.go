package chains

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/wpd-io/wpd/blobstore/storecall"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/limits/fairqueue"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// stallMax is how long an append waits for buffer space while the uploads make no progress. Then it is refused, and its
	// caller decides whether to retry.
	stallMax = 5 * time.Second
	// slowLinkBytes is how much must be uploaded to count as progress. A stalled node's small writes stay below it.
	slowLinkBytes = 256 << 10
	// storeRetry is the suggested retry delay after a failure of the object store. The store gives no better estimate.
	storeRetry = time.Second
	// headroomLook is how often a batch that waits for space on the bucket's disk asks again.
	headroomLook = 20 * time.Millisecond
)

var errStalled = errors.New("nothing becomes durable")

// limitBacklog admits as many bytes to the bucket chains as the link may have in flight.
func (s *Set) limitBacklog(linkBytes int64) {
	s.cfg.Backlog.SetLimit(min(linkBytes, max(s.cfg.BufferBytes, BufferBytesMin)))
}

// progress changes whenever a fragment becomes durable, and while one is on its way over a slow link.
func (s *Set) progress() uint64 {
	return s.fragments.Load() + uint64(s.uploads.State().Advanced/slowLinkBytes)
}

// Reserve waits for buffer space for a log's batch of n bytes on a chain, as long as the uploads make progress.
// Tokens take turns, and so do the logs of a token. Errors: those of segment.Writer.Reserve; *api.BusyError.
func (s *Set) Reserve(ctx context.Context, c *Chain, log fragment.LogID, n int) error {
	reserved, hasHeadroom := s.tryReserve(c, n)
	if reserved {
		return nil
	}
	waiting, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var look *time.Timer
	seen := s.progress()
	look = time.AfterFunc(time.Hour, func() {
		if now := s.progress(); now != seen {
			seen = now
			look.Reset(stallMax)
			return
		}
		cancel(errStalled)
	})
	look.Reset(stallMax)
	defer look.Stop()
	var err error
	if !hasHeadroom {
		reserved, err = s.awaitHeadroom(waiting, c, n)
	}
	if err == nil && !reserved {
		err = c.Writer.Reserve(waiting, fairqueue.Flow{Tenant: auth.From(ctx).Tenant(), ID: uint64(log)}, n)
	}
	if err != nil && ctx.Err() == nil && context.Cause(waiting) == errStalled {
		return &api.BusyError{RetryAfter: storeRetry, What: fmt.Sprintf(
			"the buffer is full of entries that are not durable yet, and the store has accepted nothing for %v; the node's log says why", stallMax)}
	}
	return err
}

// tryReserve takes buffer space if it is free, and the bucket has headroom for the batch.
func (s *Set) tryReserve(c *Chain, n int) (reserved, hasHeadroom bool) {
	if !c.Journaled() || s.cfg.Journals.Headroom == nil || s.cfg.Journals.Headroom() == math.MaxInt64 {
		return c.Writer.TryReserve(n), true
	}
	s.journals.admitting.Lock()
	defer s.journals.admitting.Unlock()
	if !s.journalsFit() {
		return false, false
	}
	return c.Writer.TryReserve(n), true
}

// journalsFit is false while the bucket may lack the space for what the journals have taken.
// A seal must store all of that before any of the chain can be collected. It counts twice, because the journals may
// grow on the bucket's disk. The last batch may not fit, so that the store's refusal tells that the disk is full.
func (s *Set) journalsFit() bool {
	reserved, waiting := s.journals.backlog.Usage() // these include batches that are on their way to the journals
	pending := max(s.cfg.Journals.Store.Stats().PendingBytes, reserved+waiting)
	ofBucketLogs, _ := s.cfg.Backlog.Usage()
	headroom := s.cfg.Journals.Headroom()
	if headroom < 0 { // the reserve would not hold another last batch
		return false
	}
	return pending <= max(headroom-ofBucketLogs, 0)/2
}

// awaitHeadroom hastens the uploads of all journal chains until c has headroom or ends. Each upload measures the space again.
func (s *Set) awaitHeadroom(ctx context.Context, c *Chain, n int) (reserved bool, _ error) {
	for c.Alive() {
		for _, other := range s.Live() {
			if other.Journaled() {
				other.Writer.Upload(math.MaxUint64)
			}
		}
		if err := retry.Sleep(ctx, headroomLook); err != nil {
			return false, err
		}
		if reserved, hasHeadroom := s.tryReserve(c, n); hasHeadroom {
			return reserved, nil
		}
	}
	return false, nil
}

// StoreError returns the error for a call that failed because a read from the object store failed.
func StoreError(err error, format string, args ...any) error {
	if errors.Is(err, storecall.ErrArchived) {
		return fmt.Errorf("%w: %s: %w", api.ErrArchived, fmt.Sprintf(format, args...), err)
	}
	if errors.Is(err, segment.ErrStale) || errors.Is(err, fragment.ErrCorrupt) { // the store did answer
		return fmt.Errorf("%w: %s: %w", api.ErrUnavailable, fmt.Sprintf(format, args...), err)
	}
	busy := &api.BusyError{What: "the object store does not answer, or refuses", RetryAfter: storeRetry}
	return fmt.Errorf("%w: %s: %w", busy, fmt.Sprintf(format, args...), err)
}
