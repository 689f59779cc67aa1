package scrub

import (
	"context"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/offline"
)

const (
	// recheckPauseMin is the shortest pause between two checks of the known problems.
	recheckPauseMin = time.Minute
	// recheckShare bounds their cost: the pause is at least that many times as long as the checks took.
	recheckShare = 20
)

// A recheck reads the object of a known problem again, and reports whether it is still damaged.
type recheck func(ctx context.Context, p offline.Problem) (damaged bool, err error)

// RecheckJob returns the job that ends problems whose objects were put back. A pass may take days to get to them.
// It makes no request while no problem is known.
func (x *Scrubber) RecheckJob() jobs.Job {
	pause := recheckPauseMin
	return jobs.Job{
		Name: jobs.Scrub,
		Wait: func(ctx context.Context) error {
			if err := x.progress.awaitProblem(ctx); err != nil {
				return err
			}
			return retry.Sleep(ctx, pause)
		},
		Round: func(ctx context.Context) {
			began := time.Now()
			x.recheckAll(ctx)
			pause = max(recheckPauseMin, recheckShare*time.Since(began))
		},
	}
}

// recheckAll reads the object of each known problem once.
func (x *Scrubber) recheckAll(ctx context.Context) {
	x.dropEnded()
	intact := make(map[string]bool)
	for _, k := range x.progress.watched() {
		if _, done := intact[k.raw.Object]; !done && k.recheck != nil {
			damaged, err := k.recheck(ctx, k.raw)
			intact[k.raw.Object] = !damaged && err == nil // the pass reports a store that does not answer
		}
	}
	for _, p := range x.progress.drop(func(k *knownProblem) bool { return intact[k.raw.Object] }) {
		x.cfg.Logger.Info("scrub: object is intact again", "object", p.Object, "kind", p.Kind)
	}
}

// dropEnded drops the problems that the metadata have ended. It makes no request.
func (x *Scrubber) dropEnded() {
	ended := make(map[problemKey]bool)
	for _, k := range x.progress.watched() {
		_, matters := x.judge(k.raw)
		ended[keyOf(&k.raw)] = !matters
	}
	for _, p := range x.progress.drop(func(k *knownProblem) bool { return ended[keyOf(&k.raw)] }) {
		x.cfg.Logger.Info("scrub: loss is accepted, or no longer needed", "object", p.Object, "kind", p.Kind)
	}
}

// recheckObjects returns the recheck of a chain's fragments and packs. sealAt is the position of its seal, or 0.
func (x *Scrubber) recheckObjects(chain segment.Chain, sealAt uint64) recheck {
	return func(ctx context.Context, p offline.Problem) (bool, error) {
		// With any other kind, an object that can be read does not show that the problem has ended.
		if p.Kind != offline.KindMissing && p.Kind != offline.KindCorrupt && p.Kind != offline.KindMisplaced {
			return true, nil
		}
		if _, id, err := fragment.ParsePackKey(p.Object); err == nil {
			only := &fragment.Index{Objects: []fragment.IndexObject{{ID: id}}}
			found, _, err := offline.CompactedPart{Chain: chain}.Check(ctx, x.store, only, 0)
			return len(found) > 0, err
		}
		_, first, err := fragment.ParseChainKey(p.Object)
		if err != nil {
			return true, err
		}
		for n := first; n < first+max(p.Objects, 1); n++ {
			found, _, err := offline.Part{Chain: chain, From: n, To: n + 1, Sealed: n > 0 && n == sealAt}.Check(ctx, x.store)
			if len(found) > 0 || err != nil {
				return true, err
			}
		}
		return false, nil
	}
}

func (x *Scrubber) recheckIndex(chain segment.Chain, ref fragment.IndexRef) recheck {
	return func(ctx context.Context, _ offline.Problem) (bool, error) {
		_, found, err := offline.CheckIndex(ctx, x.store, chain, ref, func(context.Context) (bool, error) { return true, nil })
		return found != nil, err
	}
}

func (x *Scrubber) recheckCompactedIndex(chain segment.Chain, cut fragment.Cut) recheck {
	return func(ctx context.Context, p offline.Problem) (bool, error) {
		_, found, err := offline.CompactedPart{Chain: chain, Cut: cut}.CheckIndex(ctx, x.store)
		return slices.ContainsFunc(found, func(again offline.Problem) bool { return again.Object == p.Object }), err
	}
}

// recheckWith returns the recheck that repeats a check for one problem.
func recheckWith(check func(context.Context) (*offline.Problem, error)) recheck {
	return func(ctx context.Context, _ offline.Problem) (bool, error) {
		found, err := check(ctx)
		return found != nil, err
	}
}
