package chains

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
)

// Chain is a chain that this process writes.
type Chain struct {
	Epoch  fragment.Epoch
	Log    fragment.LogID // the log of a dedicated chain; 0: the chain is shared
	Writer *segment.Writer
	Logs   atomic.Int64  // attached, and not evicted
	Taken  atomic.Uint64 // bytes of batches, since it was opened

	Evicted   Evicted
	published atomic.Uint64 // the last fragment that Config.Durable was told of

	journal *replication  // nil: it acknowledges from the bucket
	over    chan struct{} // closed, under Set.mu, once it accepts no more batches
	settled chan struct{} // closed once its seal is committed and its waiters are answered
	retired bool          // it was ended because no log needs it; guarded by Set.mu
	idle    idleness
	listed  atomic.Bool // it has been added to Set.chains, which precedes its first batch

	cutsChanged chan struct{} // wakes tendCuts
	watched     *fsm.Chain    // what lookAtChains saw last; only it uses this
}

// Alive says whether a chain takes batches.
func (c *Chain) Alive() bool {
	select {
	case <-c.over:
		return false
	default:
		return true
	}
}

// Journaled reports whether the chain acknowledges from journals.
func (c *Chain) Journaled() bool { return c.journal != nil }

// AwaitDurable waits until fragment n and all before it are in the bucket. A nil chain is one whose
// seal is committed.
func (c *Chain) AwaitDurable(ctx context.Context, n uint64) error {
	if c == nil {
		return nil
	}
	return awaitSettled(ctx, n, c.Writer.After)
}

// AwaitCommitted is AwaitDurable, but on a journal chain it waits until all records so far are committed.
func (c *Chain) AwaitCommitted(ctx context.Context, n uint64) error {
	return awaitSettled(ctx, n, c.Writer.AfterCommit)
}

// awaitSettled waits for segment.Writer.After or AfterCommit.
func awaitSettled(ctx context.Context, n uint64, after func(uint64, segment.Waiter) (bool, error)) error {
	w := make(waiter, 1)
	done, err := after(n, w)
	if done || err != nil {
		return err
	}
	select {
	case err := <-w:
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w: not durable yet: %w", api.ErrUnavailable, ctx.Err())
	}
}

// waiter is a segment.Waiter that delivers its result on a channel.
type waiter chan error

func (w waiter) Settled(err error) { w <- err }

// feedRetry is the suggested delay before a node requests a new feed, after one ended because of load.
const feedRetry = time.Second

// Upload returns once the bucket has all that a chain of this node had accepted at the call. Errors: api.ErrMoved if the
// node does not write the chain; those of segment.Writer.Flush.
func (s *Set) Upload(ctx context.Context, epoch fragment.Epoch) error {
	c := s.Get(epoch)
	if c == nil {
		return fmt.Errorf("%w: this node does not write chain %d", api.ErrMoved, uint64(epoch))
	}
	return c.Writer.Flush(ctx)
}

// Feed is wal.Service.Feed.
func (s *Set) Feed(ctx context.Context, epoch fragment.Epoch, subscription *segment.FeedSubscription, send func(message []byte) error) error {
	c := s.Get(epoch)
	switch {
	case s.tasks.Closed():
		return api.ErrClosed
	case c == nil:
		return fmt.Errorf("%w: this node does not write chain %d", api.ErrMoved, uint64(epoch))
	}
	err := c.Writer.Feed(ctx, subscription, send)
	switch {
	case errors.Is(err, segment.ErrSealed), errors.Is(err, segment.ErrClosed):
		return fmt.Errorf("%w: chain %d is over: %w", api.ErrMoved, uint64(epoch), err)
	case errors.Is(err, segment.ErrSlow), errors.Is(err, segment.ErrFeeds):
		return &api.BusyError{What: err.Error(), RetryAfter: feedRetry}
	}
	return err
}
