package recovery

import (
	"context"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/blobstore/overlay"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/reindex"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/offline"
)

// preview reports what Run would do. The bucket alone does not show what becomes of a chain that needs journals or has
// lost objects, so it seals and rebuilds in memory. That takes as much as the writers had not uploaded, and the new indexes.
func (r *Recovery) preview(ctx context.Context) (*adopt.Report, error) {
	bucket := r.bucket.Store
	defer func() { r.bucket.Store = bucket }()
	inMemory := overlay.New(r.asFound(bucket), overlay.Options{})
	r.bucket.Store = inMemory

	r.previewed = make(map[fragment.Epoch]uint64)
	s := &sealing{Recovery: r, store: inMemory, preview: true}
	f := r.found
	err := s.run(ctx, f)
	if err == nil {
		f.Chains, err = s.findAgain(ctx, f.Chains)
	}
	if err != nil {
		return nil, fmt.Errorf("recover: %w", err)
	}
	f.Seals = s.seals
	f.Rebuilt = s.rebuilt
	f.JournalsLostSince = r.journalsLostSince(f)
	report, err := r.Preview(ctx, f)
	s.addTo(report)
	return report, err
}

// asFound hides what was added to the open chains after they were found. Nothing has fenced their writers yet, so a
// sealer might never catch up with one. The sealer of a chain that needs journals must see beyond its first hole.
func (r *Recovery) asFound(bucket segment.Store) segment.Store {
	ends := make(map[fragment.Epoch]uint64)
	for _, x := range r.found.Chains {
		if !x.Sealed && !r.needsJournals(x, r.found) {
			ends[x.Epoch] = max(x.End, 1)
		}
	}
	return reindex.Shortened(bucket, ends)
}

// findAgain returns the chains as they are after the seals. The recovery's own Finder would remember them as sealed.
func (s *sealing) findAgain(ctx context.Context, chains []*offline.FoundChain) ([]*offline.FoundChain, error) {
	if len(s.seals) == 0 {
		return chains, nil
	}
	finder, err := offline.NewFinder(ctx, s.store, offline.Options{})
	if err != nil {
		return nil, err
	}
	finder.SetBase(s.collected.ForFinder(s.Recovery.Recovery.State()))
	chains = slices.Clone(chains)
	for i, x := range chains {
		if _, sealed := s.seals[x.Epoch]; !sealed {
			continue
		}
		again, err := finder.Find(ctx, []fragment.Epoch{x.Epoch})
		if err != nil {
			return nil, err
		}
		chains[i] = s.collected.Complete(again[0])
	}
	beginStays(s.State(), chains)
	return chains, nil
}
