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
	"github.com/wpd-io/wpd/internal/maintenance/gc/collect"
	"github.com/wpd-io/wpd/internal/maintenance/gc/reserve"
	"github.com/wpd-io/wpd/wal/logservice"
)

// Space is the bucket's disk or quota. The contracts are those of reserve.Store.
type Space interface {
	Full() error
	NearlyFull() bool
	Stalled() error
	Spare() int64
	Headroom() int64
	Shortfall() int64
	LendToPacks() (stop func())
}

const (
	// spaceCheck is how often the background looks at the space. That makes no request.
	spaceCheck = time.Second
	// fullPause is the least time from a cycle that left the bucket full to one for a change of the metadata.
	fullPause = 15 * time.Second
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

// shortfall returns how many bytes must at least be freed before appends resume.
func (s *Service) shortfall() int64 {
	if s.cfg.Space == nil {
		return 0
	}
	return s.cfg.Space.Shortfall()
}

// TrashYields reports whether a cycle may purge the trash if it finds no other space.
//
// It does not at a quota. The store may count a deletion minutes later, or keep the object as an old version.
// A cycle could not tell whether it has purged enough, and would lose all items.
func (s *Service) TrashYields() bool {
	if full := s.Full(); full != nil {
		return !errors.Is(full, reserve.ErrQuota)
	}
	return s.nearlyFull()
}

func (s *Service) nearlyFull() bool { return s.cfg.Space != nil && s.cfg.Space.NearlyFull() }

// shortage is what an attempt to make room has left.
type shortage struct {
	changed   uint64 // Collection.Changed before its last round began; 0: it has spared the trash
	headroom  int64
	shortfall int64
	full      bool
	starved   bool // the collector itself could not write
}

// needsRoom reports whether a cycle must begin with makeRoom. A collector that could not write must, even if
// there is space now: an ordinary cycle would fill that with copies before it deletes anything.
func (s *Service) needsRoom() bool {
	last := s.shortage.Load()
	starved := last != nil && last.starved
	if starved || s.Full() != nil || s.nearlyFull() {
		return true
	}
	s.shortage.CompareAndSwap(last, nil) // earlier attempts no longer count
	return false
}

// staysFull reports whether the disk is full although a cycle has tried to make room.
func (s *Service) staysFull() bool {
	full := s.Full()
	return s.shortage.Load() != nil && full != nil && !errors.Is(full, reserve.ErrQuota)
}

// sleep waits for the next background cycle. That begins early if roomDue says so.
func (s *Service) sleep(ctx context.Context, pause time.Duration) error {
	began := time.Now()
	for ; pause > spaceCheck && s.cfg.Space != nil; pause -= spaceCheck {
		if err := retry.Sleep(ctx, spaceCheck); err != nil {
			return err
		}
		if s.roomDue(time.Since(began)) {
			return nil
		}
	}
	return retry.Sleep(ctx, pause)
}

// roomDue reports whether space is short, and an attempt to make room may achieve more than the last one.
func (s *Service) roomDue(rested time.Duration) bool {
	if !s.needsRoom() || s.unlessPaused() != nil {
		return false
	}
	last := s.shortage.Load()
	full := s.Full() != nil
	switch {
	case last == nil:
		return true
	case full != last.full: // appends have stopped, or an operator has added space that they would take
		return true
	case full:
		trashMaySuffice := s.shortfall() < max(last.shortfall/2, s.sparedBytes.Load())
		return rested >= fullPause && (s.collection().Changed > last.changed || trashMaySuffice)
	}
	return s.headroom() < last.headroom/2 // retention may free what was appended since, and smaller items of the trash count
}

// withRoom returns a cycle that makes room first if space is short, or as soon as it turns out to be.
func (s *Service) withRoom(cycle logservice.Cycle, steps func(context.Context, *Report) error) func(context.Context, *Report) error {
	return func(ctx context.Context, r *Report) error {
		needsRoom := func(err error) bool {
			return (errors.Is(err, reserve.ErrFull) || s.needsRoom()) && s.unlessPaused() == nil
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
		filled := errors.Is(err, reserve.ErrFull) || s.Full() != nil
		if filled && s.unlessPaused() == nil { // the packs of a failed job must not keep the disk full
			err = errors.Join(err, s.makeRoom(ctx, r, cycle))
		}
		return err
	}
}

// makeRoomInTurn is makeRoom for a caller that does not hold the turn.
func (s *Service) makeRoomInTurn(ctx context.Context, r *Report, cycle logservice.Cycle) error {
	return s.inTurn(ctx, r, func(ctx context.Context, r *Report) error { return s.makeRoom(ctx, r, cycle) })
}

// makeRoom frees space for the whole cluster. The fragments that have waited may fill the disk again, and
// may be dead too, so it goes on as long as it deletes fragments. It fails only if the bucket stays full,
// for appends or for the collector: the cycle that follows meets and reports other problems.
//
// When nothing else is left to delete, it purges the items of the trash that relieve the shortage, oldest first. It takes
// twice as many items each time, so that it loses few more than it must, and needs few rounds.
func (s *Service) makeRoom(ctx context.Context, r *Report, cycle logservice.Cycle) error {
	atOnce := 1
	for {
		// Read first, so that a deletion which comes too late for this round wakes the next cycle.
		changed := s.collection().Changed
		deleted := s.store.deletedFragments.Load()
		recorded := s.recorded
		expired := s.expireAll(ctx, r)
		err := s.freeSparingly(ctx, r)
		full := s.awaitRoom(ctx)
		starved := s.recorded == recorded && errors.Is(err, reserve.ErrFull)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case !starved && full == nil && !s.nearlyFull():
			s.shortage.Store(nil)
			return nil
		case full != nil && s.store.deletedFragments.Load() != deleted: // while appends go on, every round may delete some
			continue
		}
		var kept []fragment.Epoch
		if k, ok := errors.AsType[*collect.KeptError](err); ok {
			kept = k.Chains
		}
		s.sparedBytes.Store(0)
		// Without a new checkpoint, a purge would free nothing.
		if s.recorded != recorded && s.TrashYields() {
			purged, failed := s.purgeForRoom(ctx, r, cycle, atOnce, kept)
			if purged > 0 {
				atOnce = 2 * purged
				continue
			}
			err = errors.Join(err, failed)
		}
		left := &shortage{changed: changed, headroom: s.headroom(), shortfall: s.shortfall(), full: full != nil, starved: errors.Is(err, reserve.ErrFull)}
		if cycle.KeepsTrash() {
			left.changed = 0
		}
		s.shortage.Store(left)
		switch {
		case full != nil:
			return errors.Join(s.AdviseTrash(adviseDisk(full, kept)), err, expired)
		case starved:
			return errors.Join(adviseDisk(err, kept), expired)
		}
		return nil
	}
}

// adviseDisk adds what an operator can do about a full disk. A deletion or trim would end a loss on the kept chains.
func adviseDisk(full error, kept []fragment.Epoch) error {
	switch {
	case errors.Is(full, reserve.ErrQuota):
		return full
	case len(kept) > 0:
		return fmt.Errorf("%w; free space on the disk, or run wpd verify, because some garbage is kept", full)
	}
	return fmt.Errorf("%w; delete or trim logs, or free space on the disk", full)
}

// adviseQuota adds what an operator can do to the error of a cycle, if any of its steps has met a quota.
func adviseQuota(err error) error {
	if !errors.Is(err, reserve.ErrQuota) {
		return err
	}
	return fmt.Errorf("%w\n%s; then delete or trim logs, and purge the trash; the store may count freed space only minutes later", err, reserve.QuotaAdvice)
}

// freeSparingly frees what is dead in the bucket, and writes as little as it can for that. Each round copies
// only what fits into half of the spare space, and deletes the originals before the next.
func (s *Service) freeSparingly(ctx context.Context, r *Report) error {
	stopLending := s.cfg.Space.LendToPacks()
	defer stopLending()
	errs := []error{s.cutOpenChains(ctx, fullPatience)}
	var err error
	for first := true; ctx.Err() == nil; first = false {
		before := *r
		s.compactor.Limit(s.spare() / 2)
		errs = append(errs, s.retire(ctx, r), s.compact(ctx, r, true, func(*fsm.Chain) bool { return true }))
		if err = s.checkpoint(ctx); err == nil {
			err = s.collect(ctx, r, true)
		}
		if r.Deleted.Bytes == before.Deleted.Bytes || !first && r.Compaction.Packs == before.Compaction.Packs {
			break
		}
	}
	return errors.Join(err, errors.Join(errs...))
}

// spare returns how many bytes makeRoom may write. While appends go on, it must not stop them.
// With a shortfall they stop anyway, at the node's next check of its disk.
func (s *Service) spare() int64 {
	if s.Full() != nil || s.shortfall() > 0 {
		return s.cfg.Space.Spare()
	}
	return min(s.cfg.Space.Spare(), s.headroom())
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
