package bucketjournal

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/journal"
)

const (
	// sweepEvery is how often a node looks for chains that their sealer has not swept.
	sweepEvery = 10 * time.Minute
	// sweepRetry is the pause after a sweep has failed.
	sweepRetry = 10 * time.Second
)

// StartSweeping has the journals of sealed chains deleted: now, after SweepSoon, and every ten minutes.
// sealed reports whether a chain's seal is committed. Claim must have succeeded.
func (s *Set) StartSweeping(sealed func(fragment.Epoch) bool) {
	s.sealed = sealed
	for _, b := range s.buckets {
		s.tasks.Go(func() { s.runSweeps(b) })
		s.tasks.Go(func() { s.runStraySweeps(b) })
	}
}

// SweepSoon reports that a chain was sealed.
func (s *Set) SweepSoon() {
	for _, b := range s.buckets {
		b.sweep.send()
	}
}

func (s *Set) runSweeps(b *bucket) {
	for failing := false; ; {
		pause := sweepEvery
		err := s.sweep(s.life, b)
		if err != nil && s.life.Err() == nil {
			pause = sweepRetry
			if !failing {
				s.cfg.Logger.Warn("the journal of a sealed chain could not be deleted; retrying", "bucket", b.URL, "err", err)
			}
		}
		failing = err != nil
		select {
		case <-b.sweep:
		case <-time.After(pause):
		case <-s.life.Done():
			return
		}
	}
}

// sweepWritten sweeps the buckets in which this process has written a chain that is sealed now.
func (s *Set) sweepWritten(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, b := range s.buckets {
		if len(s.writtenAndSealed(b)) == 0 {
			continue
		}
		wg.Go(func() {
			if err := s.sweep(ctx, b); err != nil {
				s.cfg.Logger.Info("the journal of a sealed chain is left for the next start to delete", "bucket", b.URL, "err", err)
			}
		})
	}
}

// sweep deletes the journals of the sealed chains in a bucket. It skips a bucket that does not work,
// because the next check that the bucket passes asks for a sweep.
func (s *Set) sweep(ctx context.Context, b *bucket) error {
	s.mu.Lock()
	store := b.store
	id := b.identity.ID
	problem := s.problemLocked(b)
	s.mu.Unlock()
	if problem != nil {
		return nil
	}
	written := s.writtenAndSealed(b)
	chains, err := unswept(ctx, store)
	if err != nil {
		return err
	}
	// After the listing, because another cluster may have taken the bucket, and has the same epochs.
	if err := checkIdentity(ctx, store, id); err != nil {
		b.check.send()
		return err
	}
	// A writer may have created slots after another sweep has deleted the marker.
	for name := range written {
		if !slices.Contains(chains, name) {
			chains = append(chains, name)
		}
	}
	var failures []error
	for _, name := range chains {
		if !s.sealed(name.epoch) {
			continue
		}
		own := written[name]
		ended := own != nil && own.life.Err() != nil
		if err := (chainSlots{store: store, name: name}).sweep(ctx, ended && own.over()); err != nil {
			failures = append(failures, err)
		} else if ended {
			s.mu.Lock()
			delete(b.written, name)
			s.mu.Unlock()
		}
	}
	return errors.Join(failures...)
}

// writtenAndSealed returns the part of b.written whose chains are sealed.
func (s *Set) writtenAndSealed(b *bucket) map[chainName]*activity {
	s.mu.Lock()
	written := maps.Clone(b.written)
	s.mu.Unlock()
	maps.DeleteFunc(written, func(name chainName, _ *activity) bool { return !s.sealed(name.epoch) })
	return written
}

// unswept lists the chains that have a marker.
func unswept(ctx context.Context, store *blobstore.Bucket) (chains []chainName, _ error) {
	for key, err := range store.List(ctx, markersPrefix, "") {
		if err != nil {
			return nil, err
		}
		if name, ok := parseChainName(strings.TrimPrefix(key, markersPrefix)); ok {
			chains = append(chains, name)
		}
	}
	return chains, nil
}

// sweep deletes the records of a sealed chain, and then its marker. Unless the writer is known to have
// ended, it leaves a fence: a writer that was paused must not get acknowledgements when it resumes.
func (c chainSlots) sweep(ctx context.Context, writerEnded bool) error {
	if !writerEnded {
		if _, _, err := c.fence(ctx); err != nil {
			return err
		}
	}
	if err := c.deleteRecords(ctx); err != nil {
		return err
	}
	return c.store.Delete(ctx, c.markerKey())
}

func (c chainSlots) deleteUnlessFence(ctx context.Context, n uint64) error {
	h, err := c.header(ctx, n)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil // another sweep was faster
	case errors.Is(err, journal.ErrDamaged):
		return nil // it may be the fence
	case err != nil || h.fence:
		return err
	}
	return c.store.Delete(ctx, c.key(n))
}

// deleteRecords deletes the slots that are no fence.
func (c chainSlots) deleteRecords(ctx context.Context) error {
	slots, err := c.list(ctx)
	if err != nil {
		return err
	}
	done, err := c.doneByWriter(ctx, slots)
	if err != nil {
		return err
	}
	return eachSlot(ctx, slots, func(ctx context.Context, n uint64) error {
		if n <= done {
			return c.store.Delete(ctx, c.key(n))
		}
		return c.deleteUnlessFence(ctx, n)
	})
}

// doneByWriter returns a slot up to which the writer has seen all its creates succeed, or 0. It never creates those
// again, so none of them is the fence that stops it.
func (c chainSlots) doneByWriter(ctx context.Context, slots []uint64) (uint64, error) {
	for _, n := range slices.Backward(slots) {
		h, err := c.header(ctx, n)
		switch {
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, journal.ErrDamaged):
			return 0, nil
		case err != nil || !h.fence:
			return h.done, err
		}
	}
	return 0, nil
}
