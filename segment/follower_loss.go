package segment

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/retry"
)

// holeListPatience is far above the time that a short listing takes.
const holeListPatience = time.Second

// Losses returns the lost objects that the Follower has passed, in order.
func (f *Follower) Losses() []LostError {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return slices.Clone(f.have.found.lost)
}

// CheckEnd returns a *fragment.CorruptError if lost objects may have held entries beyond the known end of a log.
func (f *Follower) CheckEnd(log fragment.LogID) error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	found := f.have.found
	undescribed := found.run > 0 || found.unaccounted && !found.accounted[log]
	if !undescribed {
		return nil
	}
	return &fragment.CorruptError{
		Object: fragment.ChainKey(f.chain.Epoch, found.last),
		Reason: "it is lost, and no later object says yet whether it held entries of this log",
	}
}

// isLost judges position n, where a walk has found l instead of a fragment. It includes the staleness check.
func (f *Follower) isLost(ctx context.Context, store Store, n uint64, l link, fresh func(context.Context) error) (bool, error) {
	if l.n != 0 {
		return l.damage != nil, fresh(ctx)
	}
	var durable bool
	g, looking := errgroup.WithContext(ctx)
	g.Go(func() error { return fresh(looking) })
	g.Go(func() (err error) {
		durable, err = f.provenDurable(looking, store, n)
		return err
	})
	if err := g.Wait(); err != nil || !durable {
		return false, err
	}
	// The proof may be newer than the hole, so only a read after it counts.
	if there, err := exists(ctx, store, f.chain, n); there || err != nil {
		return false, err
	}
	return true, fresh(ctx)
}

// provenDurable reports whether later objects prove that position n was durable. It may say no if n is there by now.
// Only a listing finds them behind a run of lost objects of any length.
func (f *Follower) provenDurable(ctx context.Context, store Store, n uint64) (bool, error) {
	s := &scan{loader: loader{store: store, chain: f.chain}}
	err := retry.IfSlow(ctx, holeListPatience, func(ctx context.Context) (err error) {
		s.listed, err = ListChain(ctx, store, f.chain.Epoch, n)
		return err
	})
	if err != nil || s.listed.Len() == 0 {
		return false, err
	}
	if filled := s.listed.Runs[0].From == n; filled { // that is usual while the writer is busy
		return false, nil
	}
	return s.wasDurable(ctx, n)
}

func exists(ctx context.Context, store Store, c Chain, n uint64) (bool, error) {
	_, _, err := store.ReadRange(ctx, fragment.ChainKey(c.Epoch, n), 0, 1)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// takeLost processes the loss of object n.
func (f *Follower) takeLost(n uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.takeLinkLocked(link{n: n, damage: errMissingDurable})
}

// reviseLosses walks the open part again if a lost object was put back, or if a cut describes it by now.
func (f *Follower) reviseLosses(ctx context.Context, store Store, fresh func(context.Context) error) error {
	outdated, err := f.lossesOutdated(ctx, store)
	if err != nil {
		return fmt.Errorf("walk chain %d: %w", uint64(f.chain.Epoch), err)
	}
	if !outdated {
		return nil
	}
	again := NewFollower(f.chain, f.Cuts(), FollowerOptions{})
	if err := again.Walk(ctx, store, WalkOptions{Fresh: fresh, PastLosses: true}); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if again.have.next() < f.have.next() { // the store has lost the newest objects too, which only f knows
		return nil
	}
	again.have.cover(f.have.cuts)
	f.have = again.have
	f.opts.Reset()
	return nil
}

func (f *Follower) lossesOutdated(ctx context.Context, store Store) (bool, error) {
	var lost []uint64
	for _, x := range f.Losses() {
		lost = append(lost, x.N)
	}
	if len(lost) > 0 && lost[0] < cutsEnd(f.Cuts()) {
		return true, nil
	}
	back, err := each(ctx, lost, func(ctx context.Context, n uint64) (bool, error) {
		l, err := readLink(ctx, store, f.chain, n)
		if errors.Is(err, fs.ErrNotExist) {
			return false, nil
		}
		return err == nil && !l.lost(), err
	})
	return slices.Contains(back, true), err
}

// lostRows returns the row for an LSN that no cut before the object open holds, if it was in a lost object. The findings
// lack that row if the loss precedes all other slices of the log, because only the cuts say where it begins.
func (f *Follower) lostRows(k Stay, from fragment.LSN, open uint64) []fragment.Row {
	f.mu.RLock()
	defer f.mu.RUnlock()
	found := f.have.found
	if len(found.lost) == 0 || cutsEnd(f.have.cuts) > open {
		return nil
	}
	to, _ := found.end(stay{k.Log, k.Attachment})
	before := found.next()
	if rows := found.tally.rows[stay{k.Log, k.Attachment}]; len(rows) > 0 {
		to, before = rows[0].First, rows[0].N
	}
	for _, x := range slices.Backward(found.lost) {
		if from < to && x.N < before {
			return []fragment.Row{{N: x.N, First: from, Count: uint64(to - from), Lost: true}}
		}
	}
	return nil
}
