package recovery

import (
	"cmp"
	"context"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/collected"
	"github.com/wpd-io/wpd/wal/offline"
)

// resetFinder makes the next look read all chains anew.
func (r *Recovery) resetFinder(ctx context.Context) (err error) {
	r.finder, err = offline.NewFinder(ctx, r.bucket.Store, offline.Options{Progress: r.cfg.Progress})
	return err
}

// findCollected compares the metadata with what garbage collection has left. A conversion has complete ones.
func (r *Recovery) findCollected(ctx context.Context) error {
	if r.convert {
		return nil
	}
	earlier := r.collected
	base := r.Recovery.State()
	unproven := r.Unproven() || r.runMetadataLost
	found, err := collected.Find(ctx, collected.Request{Store: r.bucket.Store, Base: base, Epochs: r.finder.Epochs, Unproven: unproven})
	if err != nil {
		return err
	}
	r.collected = found
	r.caughtUp = found.Apply(base)
	if earlier != nil || found != nil { // the Finder remembers sealed chains, with their earlier cuts
		return r.resetFinder(ctx)
	}
	return nil
}

// lookAndRemember sets r.found, and notes where the open chains end, so that Running can tell whether they grow.
func (r *Recovery) lookAndRemember(ctx context.Context) (err error) {
	if r.found, err = r.look(ctx); err != nil {
		return err
	}
	if r.cfg.Alive != nil {
		r.ends, err = r.chainEnds(ctx)
	}
	return err
}

// look returns what the bucket holds beyond the metadata.
func (r *Recovery) look(ctx context.Context) (f adopt.Found, err error) {
	f = adopt.Found{Collected: r.collected, Store: r.store, Backup: r.from}
	if f.Chains, err = r.findChains(ctx); err != nil {
		return f, err
	}
	for i, x := range f.Chains {
		f.Chains[i] = r.collected.Complete(x)
	}
	beginStays(r.State(), f.Chains)
	markShortChains(r.State(), f.Chains)
	if r.identities, err = r.Identities(ctx); err != nil { // after the chains, so that it has their members
		return f, err
	}
	f.JournalsLostSince = r.journalsLostSince(f)
	f.Cuts, err = r.findCuts(ctx, f.Chains)
	return f, err
}

// findChains reads the chains that the metadata lack, do not record as sealed, or may be wrong about. It also reads
// those that a log has left since the metadata were saved, because only they tell where it ended there.
func (r *Recovery) findChains(ctx context.Context) ([]*offline.FoundChain, error) {
	live, err := r.liveEpochs(ctx)
	if err != nil {
		return nil, err
	}
	s := r.State()
	var uncertain []fragment.Epoch
	sealed := make(map[fragment.Epoch]bool)
	for _, e := range live {
		c, known := s.Chain(e)
		if !known || c.State != fsm.ChainSealed || slices.Contains(r.Suspects(), e) {
			uncertain = append(uncertain, e)
		} else {
			sealed[e] = true
		}
	}
	r.finder.SetBase(r.collected.ForFinder(r.Recovery.State()))
	chains, err := r.finder.Find(ctx, uncertain)
	if err != nil {
		return nil, err
	}
	left := slices.DeleteFunc(chainsLeft(s, chains), func(e fragment.Epoch) bool { return !sealed[e] })
	if len(left) == 0 {
		return chains, nil
	}
	earlier, err := r.finder.Find(ctx, left)
	if err != nil {
		return nil, err
	}
	chains = append(chains, earlier...)
	slices.SortFunc(chains, func(a, b *offline.FoundChain) int { return cmp.Compare(a.Epoch, b.Epoch) })
	return chains, nil
}

// liveEpochs returns the chains that are in the bucket or unsealed, and not retired, in order.
func (r *Recovery) liveEpochs(ctx context.Context) ([]fragment.Epoch, error) {
	epochs, err := r.finder.Epochs(ctx)
	if err != nil {
		return nil, err
	}
	for c := range r.State().Unsealed() { // the bucket may lack all of it
		epochs = append(epochs, c.Epoch)
	}
	slices.Sort(epochs)
	return slices.DeleteFunc(slices.Compact(epochs), func(e fragment.Epoch) bool {
		c, known := r.State().Chain(e)
		return known && c.Retired
	}), nil
}

// chainsLeft returns the chains on which the metadata still have a log that has a later stay among found, in order.
func chainsLeft(s *fsm.State, found []*offline.FoundChain) (epochs []fragment.Epoch) {
	for _, c := range found {
		for _, stay := range c.Stays {
			l, known := s.Log(stay.Log)
			if !known {
				continue
			}
			last, attached := l.Last()
			if attached && last.End == 0 && last.Attachment < stay.Attachment {
				epochs = append(epochs, last.Epoch)
			}
		}
	}
	slices.Sort(epochs)
	return slices.Compact(epochs)
}

// findCuts returns the cuts that the metadata lack, of the chains that are open or unknown there.
func (r *Recovery) findCuts(ctx context.Context, chains []*offline.FoundChain) (map[fragment.Epoch][]fragment.Cut, error) {
	all := make(map[fragment.Epoch][]fragment.Cut)
	for _, x := range chains {
		var before []fragment.Cut
		switch c, known := r.State().Chain(x.Epoch); {
		case !known:
			before = r.collected.Cuts(x.Epoch)
			all[x.Epoch] = before
		case c.State == fsm.ChainOpen:
			before = c.Cuts
		default:
			continue
		}
		from := uint64(1)
		if n := len(before); n > 0 {
			from = before[n-1].To
		}
		cuts, err := r.finder.Cuts(ctx, x, from)
		if err != nil {
			return nil, err
		}
		if len(cuts) > 0 {
			all[x.Epoch] = append(all[x.Epoch], cuts...)
		}
	}
	return all, nil
}

// markShortChains raises Durable of each unsealed chain that ends before the metadata say
// that it can. Its sealer then puts a gap at the end. That records the loss in the bucket,
// and makes the logs on the chain skip the LSNs that the missing objects may have held.
func markShortChains(s *fsm.State, found []*offline.FoundChain) {
	unsealed := make(map[fragment.Epoch]*offline.FoundChain)
	ends := make(map[fragment.Attachment]fragment.LSN)
	for _, x := range found {
		if c, ok := s.Chain(x.Epoch); ok && c.State != fsm.ChainSealed && !x.Sealed {
			unsealed[x.Epoch] = x
		}
		for _, stay := range x.Stays {
			ends[stay.Attachment] = stay.End
		}
	}
	for l := range s.Logs("") {
		for _, e := range l.Shared() { // a log is forked only at an LSN that is durable
			x := unsealed[e.Epoch]
			if x == nil || e.End <= ends[e.Attachment] {
				continue
			}
			if endKnown := ends[e.Attachment] > 0 || !compacted(s, e.Epoch); endKnown {
				x.Durable = max(x.Durable, x.End, 1)
			}
		}
		for _, e := range l.AllExtents() {
			x := unsealed[e.Epoch]
			// A compacted index has only the last stay of each log. That stay proves that the
			// chain reaches beyond the earlier ones.
			if x == nil || e.Attachment < x.LastAttachments[l.ID] {
				continue
			}
			// A log is attached only after the opening is durable, and is detached or
			// trimmed only at an LSN that is.
			if !x.Written() || cmp.Or(e.End, l.First) > max(e.First, ends[e.Attachment]) {
				x.Durable = max(x.Durable, x.End, 1)
			}
		}
	}
}

// compacted reports whether a chain has a compacted cut. Stays that lie in those are not always found.
func compacted(s *fsm.State, e fragment.Epoch) bool {
	c, ok := s.Chain(e)
	return ok && slices.ContainsFunc(c.Cuts, fragment.Cut.Compacted)
}

// ended reports whether the metadata know that a stay is over. Its log needs no LSNs skipped
// for objects that are lost at the end of the chain.
func ended(s *fsm.State, stay offline.FoundStay) bool {
	l, ok := s.Log(stay.Log)
	if !ok {
		return false
	}
	last, _ := l.Last()
	if stay.Attachment != last.Attachment {
		return stay.Attachment < last.Attachment
	}
	return last.End != 0 && stay.End <= last.End
}
