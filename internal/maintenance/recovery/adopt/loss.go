package adopt

import (
	"context"
	"fmt"
	"math"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/reindex"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/wal/chainmeta"
	"github.com/wpd-io/wpd/wal/visibility"
)

const (
	// The search for losses caches this many bytes of indexes, and requests this many rows at
	// a time.
	lossCacheBytes = 64 << 20
	lossRows       = 4096
)

// listing is the fragments and packs of one chain that the bucket lists.
type listing struct {
	reindex.Listing
	// damaged are listed, but none of the rows that are left in them can be read.
	damaged []fragment.ObjectID
}

func (v listing) has(id fragment.ObjectID) bool { return v.Has(id) && !slices.Contains(v.damaged, id) }

// listingsAtOnce bounds the chains whose objects are listed and held at the same time.
const listingsAtOnce = 16

func (a *adoption) listChains(ctx context.Context, chains []*fsm.Chain) ([]listing, error) {
	all := make([]listing, len(chains))
	g, ctx := errgroup.WithContext(ctx)
	for i, c := range chains {
		list := reindex.ListFragments
		if slices.ContainsFunc(c.Cuts, fragment.Cut.Compacted) {
			list = reindex.ListObjects
		}
		all[i].damaged = a.in.Found.Rebuilt[c.Epoch].Damaged
		g.Go(func() (err error) {
			all[i].Listing, err = list(ctx, a.in.Bucket, c.Epoch, math.MaxUint64)
			return err
		})
	}
	return all, g.Wait()
}

// logExtent is an extent that a log reads from an LSN on.
type logExtent struct {
	fragment.SharedExtent
	log  *fsm.Log
	from fragment.LSN
}

// findLosses reports the entries that the metadata or the indexes know of and the bucket lacks. It runs after all
// chains are sealed, and looks entries up the way a node will.
func (a *adoption) findLosses(ctx context.Context) error {
	extents := make(map[fragment.Epoch][]logExtent)
	for l := range a.state.Logs("") {
		for _, x := range chainmeta.StoredExtents(l) {
			extents[x.Epoch] = append(extents[x.Epoch], logExtent{x, l, max(x.First, l.First)})
		}
	}
	a.appendTrashedExtents(extents)
	var chains []*fsm.Chain
	for c := range a.state.Chains() {
		if len(extents[c.Epoch]) > 0 {
			chains = append(chains, c)
		}
	}
	unlisted := a.chainsWithUnlistedLosses(extents)
	for some := range slices.Chunk(chains, listingsAtOnce) {
		listings, err := a.listChains(ctx, some)
		if err != nil {
			return fmt.Errorf("compare the chains with the metadata: %w", err)
		}
		for i, c := range some {
			if err := a.chainLosses(ctx, c, listings[i], extents[c.Epoch], unlisted[c.Epoch]); err != nil {
				return fmt.Errorf("compare chain %d with the metadata: %w", uint64(c.Epoch), err)
			}
		}
	}
	if a.in.Preview && !a.in.Unproven && len(a.report.Lost) > 0 {
		return a.checkNoCollector(ctx)
	}
	return nil
}

// chainsWithUnlistedLosses returns the chains that may have lost entries although all their objects are listed. A sealer
// fills holes with gaps, which a listing does not show. Nor does it show what a rebuilt index lacks.
func (a *adoption) chainsWithUnlistedLosses(extents map[fragment.Epoch][]logExtent) map[fragment.Epoch]bool {
	chains := make(map[fragment.Epoch]bool)
	for _, x := range a.in.Found.Chains {
		before, known := a.in.Base.Chain(x.Epoch)
		sealedSince := !known || before.State != fsm.ChainSealed
		chains[x.Epoch] = sealedSince && x.Damaged
	}
	for e, some := range extents {
		_, rebuilt := a.in.Found.Rebuilt[e]
		chains[e] = chains[e] || rebuilt || slices.ContainsFunc(some, a.spansLostChain)
	}
	return chains
}

// checkNoCollector is for a preview. Before the claim, a node that still runs may have collected what seems lost.
func (a *adoption) checkNoCollector(ctx context.Context) error {
	if collected, err := checkpoint.Guarded(ctx, a.in.Bucket); err != nil || !collected {
		return err
	}
	if err := checkpoint.CheckFresh(ctx, a.in.Bucket, checkpoint.Of(a.in.Base)); err != nil {
		return fmt.Errorf("look for a node that still collects garbage: %w", err)
	}
	return nil
}

// spansLostChain reports whether an extent was extended over entries of another stay that is gone, and was not collected.
func (a *adoption) spansLostChain(x logExtent) bool {
	s, found := a.byAttachment[x.Attachment]
	return found && !a.outdated() && (x.from < s.First || x.End > s.End)
}

func (a *adoption) chainLosses(ctx context.Context, c *fsm.Chain, there listing, extents []logExtent, unlisted bool) error {
	if complete, err := a.listsAll(ctx, c, there); err != nil || complete && !unlisted {
		return err
	}
	reader := segment.NewReader(a.in.Bucket, segment.NewCache(lossCacheBytes), nil)
	defer reader.Close()
	view := a.view(c)
	for _, x := range extents {
		if err := a.extentLosses(ctx, reader, view, there, x); err != nil {
			return err
		}
	}
	return nil
}

// listsAll reports whether the bucket lists every object that holds entries of a sealed chain.
func (a *adoption) listsAll(ctx context.Context, c *fsm.Chain, there listing) (bool, error) {
	for _, cut := range c.Compactable() {
		if !cut.Compacted() {
			if !there.Covers(cut.From, cut.To) {
				return false, nil
			}
			continue
		}
		x, err := CompactedIndex(ctx, a.in.Bucket, cut)
		if errs.Damaged(err) {
			return false, nil
		}
		if err != nil || slices.ContainsFunc(x.Objects, func(o fragment.IndexObject) bool { return !there.has(o.ID) }) {
			return false, err
		}
	}
	return true, nil
}

// CompactedIndex reads the rows and ends of a compacted cut.
func CompactedIndex(ctx context.Context, bucket segment.Store, cut fragment.Cut) (*fragment.Index, error) {
	x, _, err := indexstore.ReadRows(ctx, bucket, cut.Index)
	return x, err
}

func (a *adoption) view(c *fsm.Chain) segment.View {
	attached := chainmeta.Attachments(a.state, c.Epoch)
	return segment.View{
		Chain:    segment.Chain{Cluster: a.in.Cluster, Epoch: c.Epoch, Window: uint64(c.Window)},
		Cuts:     c.Cuts,
		Sealed:   chainmeta.Sealed(c),
		Attached: func() []segment.Stay { return attached },
	}
}

func (a *adoption) extentLosses(ctx context.Context, reader *segment.Reader, v segment.View, there listing, x logExtent) error {
	l := x.log
	stay := segment.Stay{Log: x.Log, Attachment: x.Attachment, First: x.First}
	accepted := func(from, to fragment.LSN) bool { // before this recovery
		return fsm.EntryLossAccepted(a.in.Base, x.Epoch, fsm.LostEntries{Attachment: x.Attachment, From: from, To: to})
	}
	for from := x.from; x.End == 0 || from < x.End; {
		rows, err := reader.Rows(ctx, v, stay, from, lossRows)
		switch {
		case err != nil && !errs.Damaged(err):
			return err
		case err != nil, len(rows) == 0 && x.End != 0:
			if !accepted(from, x.End) {
				a.report.lose(l, from, x.End)
			}
			return nil
		case len(rows) == 0:
			return nil
		}
		for _, row := range rows {
			to := row.End()
			if x.End != 0 {
				to = min(to, x.End)
			}
			switch {
			case to <= from, accepted(from, to):
			case row.Lost && row.Count >= visibility.LostUnknown && x.End == 0:
				a.report.lose(l, from, 0)
			case row.Lost || !there.has(row.Object()):
				a.report.lose(l, from, to)
			}
			from = max(from, to)
		}
	}
	return nil
}
