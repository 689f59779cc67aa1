package reindex

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment"
)

// FindStays returns the attachments under which some logs have entries in any fragment or pack of a chain, in order.
// From is where each begins, or else the first LSN that is left of it. It reads all directories, and ignores
// q.Wanted. Errors: *fragment.VersionError; the store's.
func FindStays(ctx context.Context, store segment.Store, q Search, logs map[fragment.LogID]bool) ([]Entries, error) {
	listed, err := ListObjects(ctx, store, q.Chain.Epoch, cmp.Or(q.Seal, noEnd))
	if err != nil {
		return nil, err
	}
	found := make(map[fragment.Attachment]Entries)
	note := func(x Entries) {
		if was, ok := found[x.Attachment]; ok {
			x.From, x.To = min(x.From, was.From), max(x.To, was.To)
		}
		if logs[x.Log] {
			found[x.Attachment] = x
		}
	}
	err = scan(ctx, store, q.Chain, listed.all(), segment.ScanOptions{}, func(_ fragment.ObjectID, x *segment.Scanned) error {
		if x.Damage != nil {
			return nil
		}
		for _, a := range x.Directory.Attached {
			note(Entries{a.Log, a.Attachment, a.First, a.First})
		}
		for _, s := range x.Directory.Slices {
			note(Entries{s.Log, s.Attachment, s.First, s.End()})
		}
		return nil
	})
	maps.DeleteFunc(found, func(_ fragment.Attachment, x Entries) bool { return x.From == x.To })
	return slices.SortedFunc(maps.Values(found), func(a, b Entries) int { return cmp.Compare(a.Attachment, b.Attachment) }), err
}
