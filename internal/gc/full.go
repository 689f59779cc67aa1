package gc

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/gc/collect"
	"github.com/wpd-io/wpd/internal/gc/reserve"
	"github.com/wpd-io/wpd/internal/retry"
)

// Space is the bucket's disk. The contracts are those of reserve.Store.
type Space interface {
	Full() error
	Spare() int64
}

const (
	// fullCheck is how often the background looks whether the disk is full.
	fullCheck = 15 * time.Second
	// fullPatience is how long a cycle on a full disk waits for writers: for their cuts, and
	// for their next attempt once there is space.
	fullPatience = 10 * time.Second
)

// failFast is a store whose creates fail on a full disk.
type failFast struct{ collect.Store }

func (s failFast) Create(ctx context.Context, key string, parts ...[]byte) error {
	return reserve.FailFast(ctx, func(ctx context.Context) error { return s.Store.Create(ctx, key, parts...) })
}

// Full says why the bucket takes no entries for lack of space; nil if it does.
func (s *Service) Full() error {
	if s.cfg.Space == nil {
		return nil
	}
	return s.cfg.Space.Full()
}

// sleep waits for the next background cycle. That begins early if the disk is full, and the
// metadata have changed since the last attempt to make room.
func (s *Service) sleep(ctx context.Context, pause time.Duration) error {
	for ; pause > fullCheck && s.cfg.Space != nil; pause -= fullCheck {
		if err := retry.Sleep(ctx, fullCheck); err != nil {
			return err
		}
		if c := s.collection(); !c.Paused && c.Changed > s.madeRoom.Load() && s.Full() != nil {
			return nil
		}
	}
	return retry.Sleep(ctx, pause)
}

// withRoom returns a cycle that makes room first if the disk is full, or as soon as it turns out to be.
func (s *Service) withRoom(steps func(context.Context, *Report) error) func(context.Context, *Report) error {
	return func(ctx context.Context, r *Report) error {
		if s.Full() == nil || s.unlessPaused() != nil {
			if err := steps(ctx, r); !errors.Is(err, reserve.ErrFull) || s.unlessPaused() != nil {
				return err
			}
		}
		if err := s.makeRoom(ctx, r); err != nil {
			return err
		}
		err := steps(ctx, r)
		if errors.Is(err, reserve.ErrFull) { // the packs of the failed job must not keep the disk full
			err = errors.Join(err, s.makeRoom(ctx, r))
		}
		return err
	}
}

// makeRoom frees space for the whole cluster, and writes as little as it can for that. Each round
// copies only what fits into half of the spare space, and deletes the originals before the next.
// It fails only if the disk stays full: the cycle that follows meets and reports other problems.
func (s *Service) makeRoom(ctx context.Context, r *Report) error {
	ctx = reserve.ForPacks(ctx)
	defer s.compactor.Unlimit()
	errs := []error{s.expire(ctx, r, true), s.cutOpenChains(ctx, fullPatience)}
	var err error
	for first := true; ctx.Err() == nil; first = false {
		before := *r
		s.compactor.Limit(s.cfg.Space.Spare() / 2)
		errs = append(errs, s.retire(ctx, r), s.compact(ctx, r, true, func(*fsm.Chain) bool { return true }))
		s.madeRoom.Store(s.collection().Changed)
		if err = s.checkpoint(ctx); err == nil {
			err = s.collect(ctx, r, true)
		}
		if r.Deleted.Bytes == before.Deleted.Bytes || !first && r.Compaction.Packs == before.Compaction.Packs {
			break
		}
	}
	for deadline := time.Now().Add(fullPatience); ctx.Err() == nil; {
		full := s.Full()
		if full == nil {
			return nil
		}
		if time.Now().After(deadline) {
			return errors.Join(append([]error{fmt.Errorf("%w; delete or trim logs, or free space on the disk", full), err}, errs...)...)
		}
		if err := retry.Sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}
