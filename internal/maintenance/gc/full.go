package gc

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/contract/trash/trashcall"
	"github.com/wpd-io/wpd/internal/maintenance/gc/collect"
	"github.com/wpd-io/wpd/internal/maintenance/gc/reserve"
)

// Space is the bucket's disk. The contracts are those of reserve.Store.
type Space interface {
	Full() error
	Spare() int64
	Headroom() int64
}

const (
	// fullCheck is how often the background looks whether the disk is full.
	fullCheck = 15 * time.Second
	// fullPatience is how long a cycle on a full disk waits for the writers' cuts.
	fullPatience = 10 * time.Second
	// retryPatience is how long it waits for their next attempt once there is space. They make one every 2 s.
	retryPatience = 3 * time.Second
)

// countingStore counts the fragments that are deleted. Unlike old checkpoints, they show that a cycle has freed entries.
type countingStore struct {
	collect.Store
	deletedFragments atomic.Uint64
}

func (s *countingStore) Delete(ctx context.Context, key string) error {
	err := s.Store.Delete(ctx, key)
	if err == nil && strings.HasPrefix(key, fragment.ChainsPrefix()) {
		s.deletedFragments.Add(1)
	}
	return err
}

// Full says why the bucket takes no entries for lack of space; nil if it does.
func (s *Service) Full() error {
	if s.cfg.Space == nil {
		return nil
	}
	return s.cfg.Space.Full()
}

// headroom returns how many bytes can be written before appends stop.
func (s *Service) headroom() int64 {
	if s.cfg.Space == nil {
		return math.MaxInt64
	}
	return s.cfg.Space.Headroom()
}

// isFull reports whether the disk is full. If it is not, earlier attempts to make room no longer count.
func (s *Service) isFull() bool {
	full := s.Full() != nil
	if !full {
		s.stayedFull.Store(0)
	}
	return full
}

// staysFull reports whether the disk is full although a cycle has tried to make room.
func (s *Service) staysFull() bool { return s.stayedFull.Load() != 0 && s.isFull() }

// sleep waits for the next background cycle. That begins early if the disk is full, unless an
// attempt to make room has failed and the metadata have not changed since.
func (s *Service) sleep(ctx context.Context, pause time.Duration) error {
	for ; pause > fullCheck && s.cfg.Space != nil; pause -= fullCheck {
		if err := retry.Sleep(ctx, fullCheck); err != nil {
			return err
		}
		if c := s.collection(); s.isFull() && !c.Paused && c.Changed > s.stayedFull.Load() {
			return nil
		}
	}
	return retry.Sleep(ctx, pause)
}

// withRoom returns a cycle that makes room first if the disk is full, or as soon as it turns out to be.
func (s *Service) withRoom(cycle trashcall.Cycle, steps func(context.Context, *Report) error) func(context.Context, *Report) error {
	return func(ctx context.Context, r *Report) error {
		needsRoom := func(err error) bool {
			return (errors.Is(err, reserve.ErrFull) || s.isFull()) && s.unlessPaused() == nil
		}
		if !needsRoom(nil) {
			if err := steps(ctx, r); !needsRoom(err) {
				return err
			}
		}
		if err := s.makeRoom(ctx, r, cycle); err != nil {
			return err
		}
		err := steps(ctx, r)
		if needsRoom(err) { // the packs of a failed job must not keep the disk full
			err = errors.Join(err, s.makeRoom(ctx, r, cycle))
		}
		return err
	}
}

// makeRoomInTurn is makeRoom for a caller that does not hold the turn.
func (s *Service) makeRoomInTurn(ctx context.Context, r *Report, cycle trashcall.Cycle) error {
	return s.inTurn(ctx, r, func(ctx context.Context, r *Report) error { return s.makeRoom(ctx, r, cycle) })
}

// makeRoom frees space for the whole cluster. The fragments that have waited may fill the disk again, and
// may be dead too, so it goes on as long as it deletes fragments. It fails only if the disk stays full: the
// cycle that follows meets and reports other problems.
//
// When nothing else is left to delete, it purges the trash from its oldest item on. It takes twice as many
// items each time, so that it loses few more than it must, and needs few rounds.
func (s *Service) makeRoom(ctx context.Context, r *Report, cycle trashcall.Cycle) error {
	expired := s.expireAll(ctx, r)
	atOnce := 1
	for {
		deleted := s.store.deletedFragments.Load()
		recorded := s.recorded
		changed, err := s.freeSparingly(ctx, r)
		full := s.awaitRoom(ctx)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case full == nil:
			s.stayedFull.Store(0)
			return nil
		case s.store.deletedFragments.Load() != deleted:
			continue
		}
		if s.recorded != recorded { // without a new checkpoint, a purge would free nothing
			purged, failed := s.purgeForRoom(ctx, r, cycle, atOnce)
			if purged > 0 {
				atOnce = 2 * purged
				continue
			}
			err = errors.Join(err, failed)
		}
		s.stayedFull.Store(changed)
		return errors.Join(fmt.Errorf("%w; delete or trim logs, or free space on the disk", full), err, expired)
	}
}

// freeSparingly frees what is dead in the bucket, and writes as little as it can for that. Each round copies
// only what fits into half of the spare space, and deletes the originals before the next. changed is
// Collection.Changed at the last round.
func (s *Service) freeSparingly(ctx context.Context, r *Report) (changed uint64, _ error) {
	ctx = reserve.ForPacks(ctx)
	errs := []error{s.cutOpenChains(ctx, fullPatience)}
	var err error
	for first := true; ctx.Err() == nil; first = false {
		before := *r
		s.compactor.Limit(s.cfg.Space.Spare() / 2)
		errs = append(errs, s.retire(ctx, r), s.compact(ctx, r, true, func(*fsm.Chain) bool { return true }))
		changed = s.collection().Changed
		if err = s.checkpoint(ctx); err == nil {
			err = s.collect(ctx, r, true)
		}
		if r.Deleted.Bytes == before.Deleted.Bytes || !first && r.Compaction.Packs == before.Compaction.Packs {
			break
		}
	}
	return changed, errors.Join(err, errors.Join(errs...))
}

// awaitRoom is Full, after the writers have had the time to try again.
func (s *Service) awaitRoom(ctx context.Context) error {
	deadline := time.Now().Add(retryPatience)
	for {
		full := s.Full()
		if full == nil || time.Now().After(deadline) || retry.Sleep(ctx, 100*time.Millisecond) != nil {
			return full
		}
	}
}
