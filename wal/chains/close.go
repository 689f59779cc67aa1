package chains

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/wal/api"
)

// Stop closes the task group, and stops all chains from accepting batches. The returned function flushes and seals the
// chains. It is nil if Stop was called before.
func (s *Set) Stop() (end func(context.Context) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.tasks.Close() {
		return nil
	}
	all, live := slices.Collect(maps.Values(s.chains)), s.stopLocked()
	return func(ctx context.Context) error {
		failures := make([]error, len(all))
		var wg sync.WaitGroup
		for i, c := range all {
			end := s.closeEnded
			if slices.Contains(live, c) {
				end = s.end
			}
			wg.Go(func() { failures[i] = end(ctx, c) })
		}
		wg.Wait()
		return s.closeError(all, failures)
	}
}

// Abandon is Fail for a node whose metadata will never show the seals of its chains. It starts no further create, and
// answers the waiting appends.
func (s *Set) Abandon(err error) {
	s.Fail(err)
	s.mu.RLock()
	all := slices.Collect(maps.Values(s.chains))
	s.mu.RUnlock()
	for _, c := range all {
		c.Writer.Stop()
		s.tasks.Go(func() { s.giveUpCreates(c) })
	}
	s.abandon.Do(func() { close(s.abandoned) })
}

// Abandoned is closed once Abandon has stopped all chains, so that none takes another batch.
func (s *Set) Abandoned() <-chan struct{} { return s.abandoned }

// abandonGrace is how long an abandoned chain waits for its creates in flight, which tell the outcome of their appends.
const abandonGrace = time.Second

// giveUpCreates answers the appends whose creates hang. No seal will do that.
func (s *Set) giveUpCreates(c *Chain) {
	ctx, cancel := context.WithTimeout(s.tasks.Context(), abandonGrace)
	defer cancel()
	<-ctx.Done()
	_ = c.Writer.Close(ctx) // the appends get the error
}

// abandonedError ends a wait for a seal that this node will never see.
func (s *Set) abandonedError() error { return cmp.Or(s.tasks.Err(), api.ErrClosed) }

// unsealedError says that all entries of a chain are in the bucket, but that it has no seal.
type unsealedError struct{ error }

func (e unsealedError) Unwrap() error { return e.error }

// flushedError is the error of a Close that flushed everything, and failed only to seal.
type flushedError struct {
	error
	set    *Set
	chains []*Chain
}

func (e flushedError) Unwrap() error { return e.error }

// Flushed tells package node that no entry depends on this process any more.
func (flushedError) Flushed() bool { return true }

// SealInBucket creates the seals of the journal chains, which needs no majority. Only a seal shows a recovery
// that the journals have no further entries.
func (e flushedError) SealInBucket(ctx context.Context) error {
	var failures []error
	for _, c := range e.chains {
		if c.journal != nil {
			failures = append(failures, e.set.createSeal(ctx, c))
		}
	}
	return errors.Join(failures...)
}

// closeError joins the errors of closing chains, and marks them if all entries are in the bucket.
func (s *Set) closeError(chains []*Chain, failures []error) error {
	if errors.Join(failures...) == nil {
		return nil
	}
	for _, c := range chains {
		if s.restsOnJournals(c) {
			failures = append(failures, fmt.Errorf("chain %d has entries that are in journals only, not in the bucket", uint64(c.Epoch)))
		}
	}
	if slices.ContainsFunc(failures, func(err error) bool { return err != nil && !errs.Has[unsealedError](err) }) {
		return errors.Join(failures...)
	}
	return flushedError{error: errors.Join(failures...), set: s, chains: chains}
}

// restsOnJournals reports whether a stopped chain has entries that only its seal would upload.
func (s *Set) restsOnJournals(c *Chain) bool {
	if m, ok := s.meta.Chain(c.Epoch); c.journal == nil || !ok || m.State == fsm.ChainSealed {
		return false
	}
	return slices.ContainsFunc(c.journal.Held().Records, func(r journal.Record) bool { return len(r.Body) > 0 })
}

// end flushes, cuts and seals a chain of this node.
func (s *Set) end(ctx context.Context, c *Chain) error {
	flushErr := c.Writer.Flush(ctx)
	var cutErr error
	if flushErr == nil {
		cutErr = c.Writer.CutNow(ctx)
	} else if errors.Is(flushErr, segment.ErrSealed) {
		flushErr = nil // another sealer was faster
	}
	if err := errors.Join(flushErr, c.Writer.Close(ctx)); err != nil {
		return fmt.Errorf("close chain %d: %w", uint64(c.Epoch), err)
	}
	if cutErr != nil && !errors.Is(cutErr, segment.ErrSealed) {
		return unsealedError{fmt.Errorf("close chain %d: %w", uint64(c.Epoch), cutErr)}
	}
	if err := s.untilKnown(ctx, func() error { return s.sealOwn(ctx, c) }); err != nil {
		return unsealedError{err}
	}
	return nil
}

// closeEnded stops the writer of a chain that has already ended. If the chain is being retired, it waits for that
// first.
func (s *Set) closeEnded(ctx context.Context, c *Chain) error {
	s.mu.RLock()
	retired := c.retired
	s.mu.RUnlock()
	if retired {
		select {
		case <-c.settled:
		case <-s.abandoned:
		case <-ctx.Done():
		}
	}
	return c.Writer.Close(ctx)
}
