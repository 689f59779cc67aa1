package segment

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// WalkOptions configures Follower.Walk.
type WalkOptions struct {
	// Fresh is the staleness check of the metadata whose cuts the caller has passed to Committed. Once objects are
	// collected, a hole, a seal or a gap may be found where a fragment was. So a walk that has read anything other than
	// a fragment of the writer uses it only if Fresh then returns nil. nil: nothing is ever collected.
	Fresh func(context.Context) error

	// PastLosses is for a Follower that has no feed, and so must tell a lost object from the chain's end. A hole is a
	// loss if a later object proves that it was durable, by the rules of a sealer. Any other hole is the end, because
	// creates finish out of order. The walk goes on behind a lost or damaged object, whose entries become lost rows.
	// The ends of logs may then be too low: see CheckEnd.
	PastLosses bool
}

// Walk advances the Follower by reading the bucket, up to the first missing object or the end of the chain. It needs no
// writer. It finds everything that was durable when it reached that position. Concurrent walks run one after another.
//
// Errors: the context's; the store's; one that matches fragment.ErrCorrupt if an object is damaged. The Follower then
// knows the objects before it, and only a sealer can decide about the rest.
func (f *Follower) Walk(ctx context.Context, store Store, o WalkOptions) error {
	fresh := o.Fresh
	if fresh == nil {
		fresh = func(context.Context) error { return nil }
	}
	select {
	case f.walking <- struct{}{}:
		defer func() { <-f.walking }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if o.PastLosses {
		if err := f.reviseLosses(ctx, store, fresh); err != nil {
			return err
		}
	}
	if _, _, known := f.Current(); !known {
		if err := f.skipAhead(ctx, store, fresh); err != nil {
			return fmt.Errorf("walk chain %d: %w", uint64(f.chain.Epoch), err)
		}
	}
	for ahead := uint64(1); !f.Ended(); ahead = min(2*ahead, walkers) {
		began, n := time.Now(), f.Durable()+1
		links, err := each(ctx, numbers(n, n+ahead), func(ctx context.Context, n uint64) (link, error) {
			l, err := f.readWalked(ctx, store, n)
			if errors.Is(err, fs.ErrNotExist) {
				return link{}, nil
			}
			return l, err
		})
		if err != nil {
			return fmt.Errorf("walk chain %d: %w", uint64(f.chain.Epoch), err)
		}
		if i := slices.IndexFunc(links, link.needsCheck); i >= 0 {
			lost := false
			if o.PastLosses {
				links = links[:i+1] // a later hole needs its own check
				lost, err = f.isLost(ctx, store, n+uint64(i), links[i], fresh)
			} else {
				err = fresh(ctx)
			}
			if err != nil || lost {
				_, _ = f.takeLinks(links[:i], began) // fragments only, which cannot fail
			}
			if err != nil {
				return fmt.Errorf("walk chain %d: %w", uint64(f.chain.Epoch), err)
			}
			if lost {
				f.takeLost(n + uint64(i))
				continue
			}
		}
		if hole, err := f.takeLinks(links, began); hole || err != nil {
			return err
		}
	}
	return nil
}

// takeLinks processes the objects at consecutive positions. A link with number 0 is a hole, observed after the time
// began.
func (f *Follower) takeLinks(links []link, began time.Time) (hole bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, l := range links {
		switch {
		case l.n == 0:
			f.known, f.walked = true, began
			return true, nil
		case l.damage != nil:
			f.known = true
			return false, fmt.Errorf("walk chain %d: %w", uint64(f.chain.Epoch), l.damage)
		case l.head.Kind == fragment.KindSeal:
			f.ended, f.known, f.walked = true, true, began
			return false, nil
		}
		f.takeLinkLocked(l)
	}
	return false, nil
}

// takeLinkLocked processes a link, unless the feed has already delivered it.
func (f *Follower) takeLinkLocked(l link) {
	if l.n == f.have.next() {
		f.report(l, f.have.take(l))
	}
}

// skipAhead processes the part of the chain that is certainly durable, using sums where it can. If it meets a missing
// or damaged object or a seal, it does nothing and leaves that to the ordinary walk.
func (f *Follower) skipAhead(ctx context.Context, store Store, fresh func(context.Context) error) error {
	from := f.Durable() + 1
	sure, err := gallop(ctx, store, f.chain, from)
	if err != nil {
		return err
	}
	absent := func(context.Context, uint64) (link, error) { return link{}, errMissingDurable }
	var links []link
	err = readSure(ctx, store, f.chain, from, sure, absent, func(l link) { links = append(links, l) })
	switch {
	case errors.Is(err, errMissingDurable):
		return nil
	case err != nil:
		return err
	}
	for _, l := range links {
		if l.damage != nil || l.head.Kind == fragment.KindSeal {
			return nil
		}
	}
	if slices.ContainsFunc(links, link.needsCheck) {
		if err := fresh(ctx); err != nil {
			return err
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.have.next() == from {
		for _, l := range links {
			f.report(l, f.have.take(l))
		}
	}
	return nil
}

// needsCheck reports whether the link is anything but a fragment of the chain's writer.
// A slow sealer can create a recovered fragment in a collected key, from records that never committed.
func (l link) needsCheck() bool {
	return l.damage != nil || l.head.Kind != fragment.KindFragment || l.recovered()
}

var errMissingDurable = errors.New("an object is missing that was durable once")
