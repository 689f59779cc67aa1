package wal

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/journal"
	"github.com/wpd-io/wpd/internal/retry"
	"github.com/wpd-io/wpd/segment"
)

// releasesAtOnce is how many logs Close hands over at a time, and handOverMax
// bounds the time for that.
const (
	releasesAtOnce = 64
	handOverMax    = 15 * time.Second
)

// Close hands its logs over if there are other nodes, flushes and seals, as
// long as ctx allows, and stops. What could not be flushed has an unknown
// outcome, and whoever takes over seals then. Streams must be closed before.
// Idempotent.
func (s *Service) Close(ctx context.Context) error {
	s.handOver(ctx)
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		s.wg.Wait()
		return nil
	}
	s.closed = true
	var rest []*chain
	for _, c := range s.chains {
		if !c.alive() {
			rest = append(rest, c)
		}
	}
	live := s.stopLocked()
	logs := slices.Collect(maps.Values(s.logs))
	s.mu.Unlock()
	for _, l := range logs {
		l.wake() // followers learn that it is over
	}
	errs := make([]error, len(live)+len(rest))
	var g errgroup.Group
	for i, c := range live {
		g.Go(func() error {
			errs[i] = s.end(ctx, c)
			return nil
		})
	}
	for i, c := range rest {
		g.Go(func() error {
			errs[len(live)+i] = s.letGo(ctx, c)
			return nil
		})
	}
	_ = g.Wait() // what went wrong is in errs
	s.cancel()
	s.wg.Wait()
	s.reader.Close()
	s.cache.Close()
	s.metrics.unregister()
	return s.closeError(slices.Concat(live, rest), errs)
}

// unsealedError says that all entries of a chain are in the bucket, but that it has no seal.
type unsealedError struct{ error }

func (e unsealedError) Unwrap() error { return e.error }

// flushedError is the error of a Close that left only seals undone.
type flushedError struct{ error }

func (e flushedError) Unwrap() error { return e.error }

// Flushed tells package node that no entry depends on this process any more.
func (flushedError) Flushed() bool { return true }

// closeError joins the errors of closing chains, and marks them if all entries are in the bucket.
func (s *Service) closeError(chains []*chain, errs []error) error {
	if errors.Join(errs...) == nil {
		return nil
	}
	for _, c := range chains {
		if s.restsOnJournals(c) {
			errs = append(errs, fmt.Errorf("chain %d has entries that are in journals only, not in the bucket", uint64(c.epoch)))
		}
	}
	if slices.ContainsFunc(errs, func(err error) bool { return err != nil && !typed[unsealedError](err) }) {
		return errors.Join(errs...)
	}
	return flushedError{errors.Join(errs...)}
}

// restsOnJournals reports whether a stopped chain has entries that only its seal would upload.
func (s *Service) restsOnJournals(c *chain) bool {
	if m, ok := s.chainMeta(c.epoch); c.journal == nil || !ok || m.State == fsm.ChainSealed {
		return false
	}
	return slices.ContainsFunc(c.journal.Held().Records, func(r journal.Record) bool { return len(r.Body) > 0 })
}

// handOver lets the other nodes have the logs of this one, for at most half of
// the time there is; with what is left then, the seal does it.
func (s *Service) handOver(ctx context.Context) {
	if s.cfg.Peers == nil || ctx.Err() != nil || s.isClosed() {
		return
	}
	patience := handOverMax
	if end, ok := ctx.Deadline(); ok {
		patience = min(patience, time.Until(end)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if err := s.ReleaseAll(ctx, releasesAtOnce); err != nil && !errors.Is(ctx.Err(), context.Canceled) {
		s.cfg.Logger.Warn("hand all logs over before the end; the seals do it", "err", err)
	}
}

// end brings a chain of this node to its end: everything durable, cut, sealed.
func (s *Service) end(ctx context.Context, c *chain) error {
	flushErr := c.writer.Flush(ctx)
	var cutErr error
	if flushErr == nil {
		cutErr = c.writer.CutNow(ctx)
	} else if errors.Is(flushErr, segment.ErrSealed) {
		flushErr = nil // another sealer was faster
	}
	if err := errors.Join(flushErr, c.writer.Close(ctx)); err != nil {
		return fmt.Errorf("close chain %d: %w", uint64(c.epoch), err)
	}
	if cutErr != nil && !errors.Is(cutErr, segment.ErrSealed) {
		return unsealedError{fmt.Errorf("close chain %d: %w", uint64(c.epoch), cutErr)}
	}
	// Nodes that stop together pass the leadership on, and a proposal may then get no answer.
	for n := 0; ; n++ {
		err := s.sealOwn(ctx, c)
		if err == nil {
			return nil
		}
		if !isUncertain(err) || s.cfg.Peers == nil || retry.Sleep(ctx, backoff.Delay(n)) != nil {
			return unsealedError{err}
		}
	}
}

// letGo stops the writer of a chain that takes nothing any more. One that is
// being brought to its end is waited for.
func (s *Service) letGo(ctx context.Context, c *chain) error {
	s.mu.RLock()
	retired := c.retired
	s.mu.RUnlock()
	if retired {
		select {
		case <-c.settled:
		case <-ctx.Done():
		}
	}
	return c.writer.Close(ctx)
}
