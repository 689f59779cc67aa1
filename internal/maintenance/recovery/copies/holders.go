package copies

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sort"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/reindex"
	"github.com/wpd-io/wpd/segment"
)

// stay is one attachment of a log.
type stay struct {
	log        fragment.LogID
	attachment fragment.Attachment
}

// Holders looks for entries in all fragments and packs of their chains, whether an index names them or not.
// The results follow the order of wanted, and do not overlap within one of those.
// Errors: *fragment.VersionError; the store's.
func Holders(ctx context.Context, store segment.Store, cluster fragment.ClusterID, wanted []Entries) ([]Holder, error) {
	byChain := make(map[fragment.Epoch][]reindex.Entries)
	for _, x := range wanted {
		byChain[x.Epoch] = append(byChain[x.Epoch], reindex.Entries{Log: x.Log, Attachment: x.Attachment, From: x.From, To: x.To})
	}
	covers := make(map[stay][]Holder)
	for _, e := range slices.Sorted(maps.Keys(byChain)) {
		found, err := reindex.FindCopies(ctx, store, reindex.Search{Chain: segment.Chain{Cluster: cluster, Epoch: e}, Wanted: byChain[e]})
		if err != nil {
			return nil, err
		}
		for _, c := range found {
			k := stay{c.Log, c.Attachment}
			covers[k] = extend(covers[k], Holder{Key: c.Key, Entries: Entries{Epoch: e, Log: c.Log, Attachment: c.Attachment, From: c.From, To: c.To}})
		}
	}
	var all []Holder
	for _, x := range wanted {
		for _, h := range overlapping(covers[stay{x.Log, x.Attachment}], x) {
			h.From, h.To = max(h.From, x.From), min(h.To, x.To)
			all = append(all, h)
		}
	}
	return all, nil
}

// extend adds to the holders of a stay what h has beyond them. No holder may have begun after h.
func extend(cover []Holder, h Holder) []Holder {
	n := len(cover)
	switch {
	case n == 0:
		return append(cover, h)
	case h.To <= cover[n-1].To:
		return cover
	case h.From <= cover[n-1].From: // the last one is not needed
		h.From = cover[n-1].From
		cover[n-1] = h
		return cover
	}
	h.From = max(h.From, cover[n-1].To)
	return append(cover, h)
}

// overlapping returns the holders that have any of x. They are of x's stay, in order, and do not overlap.
func overlapping(cover []Holder, x Entries) []Holder {
	cover = cover[sort.Search(len(cover), func(i int) bool { return cover[i].To > x.From }):]
	return cover[:sort.Search(len(cover), func(i int) bool { return cover[i].From >= x.To })]
}

// without returns the parts of wanted that none of the holders has.
func without(wanted []Entries, holders []Holder) (rest []Entries) {
	covers := make(map[stay][]Holder)
	holders = slices.Clone(holders)
	slices.SortStableFunc(holders, func(a, b Holder) int { return cmp.Compare(a.From, b.From) })
	for _, h := range holders {
		k := stay{h.Log, h.Attachment}
		covers[k] = extend(covers[k], h)
	}
	for _, x := range wanted {
		for _, h := range overlapping(covers[stay{x.Log, x.Attachment}], x) {
			if x.From < h.From {
				before := x
				before.To = h.From
				rest = append(rest, before)
			}
			x.From = h.To
		}
		if x.From < x.To {
			rest = append(rest, x)
		}
	}
	return rest
}

// entriesIn returns the LSNs [from, to) of some extents.
func entriesIn(extents []fragment.SharedExtent, from, to fragment.LSN) (all []Entries) {
	for _, x := range extents {
		part := Entries{Epoch: x.Epoch, Log: x.Log, Attachment: x.Attachment, From: max(from, x.First), To: min(to, cmp.Or(x.End, fsm.NoEnd))}
		if part.From < part.To {
			all = append(all, part)
		}
	}
	return all
}
