package reindex

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
)

// Entries are the LSNs [From, To) that a log stored under an attachment.
type Entries struct {
	Log        fragment.LogID
	Attachment fragment.Attachment
	From, To   fragment.LSN
}

// Search asks for the copies of some entries of a chain.
type Search struct {
	// Chain needs only Epoch, and Cluster unless any will do.
	Chain segment.Chain
	// Seal is the number of the chain's seal, or 0. Fragments beyond it were never acknowledged, and do not count.
	Seal   uint64
	Wanted []Entries
}

// Copy is a run of wanted entries that are intact in one object.
type Copy struct {
	Entries
	Key string
	// Row is the slice that has them, for segment.Reader.Slice. It may have other entries too, also damaged ones.
	Row fragment.Row
}

// FindCopies looks for entries in all fragments and packs that the store lists of a chain, whether an index names them
// or not. It reads the directory of each, the slices that have wanted entries, and all of an object whose directory is
// damaged. The result is sorted by log, attachment and LSN. Its elements overlap if several objects have an entry.
// Errors: *fragment.VersionError; the store's.
func FindCopies(ctx context.Context, store segment.Store, q Search) ([]Copy, error) {
	if len(q.Wanted) == 0 {
		return nil, nil
	}
	wanted := rangesOf(q.Wanted)
	p, err := q.spares(ctx, store, func(k stay) fsm.Ranges { return wanted[k] })
	if err != nil {
		return nil, err
	}
	var candidates []Copy
	for _, k := range slices.SortedFunc(maps.Keys(p.rows), compareStays) {
		for _, row := range p.rows[k] {
			key := row.Object().Key(q.Chain.Epoch)
			candidates = append(candidates, Copy{Entries: Entries{Log: k.log, Attachment: k.attachment}, Key: key, Row: row})
		}
	}
	found := make([][]Copy, len(candidates))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(objectsAtOnce)
	for i, c := range candidates {
		g.Go(func() error {
			k := stay{c.Log, c.Attachment}
			batches, err := readRow(ctx, store, q.Chain.Epoch, k, c.Row)
			found[i] = c.parts(batches, wanted[k])
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	all := slices.Concat(found...)
	slices.SortStableFunc(all, func(a, b Copy) int {
		return cmp.Or(cmp.Compare(a.Log, b.Log), cmp.Compare(a.Attachment, b.Attachment), cmp.Compare(a.From, b.From))
	})
	return all, nil
}

func (q Search) spares(ctx context.Context, store segment.Store, wanted func(stay) fsm.Ranges) (*spares, error) {
	listed, err := ListObjects(ctx, store, q.Chain.Epoch, cmp.Or(q.Seal, noEnd))
	if err != nil {
		return nil, err
	}
	ids := listed.all()
	logs := make(map[fragment.Attachment]fragment.LogID)
	for _, x := range q.Wanted {
		logs[x.Attachment] = x.Log
	}
	p := newSpares()
	return p, scan(ctx, store, q.Chain, ids, segment.ScanOptions{}, func(id fragment.ObjectID, x *segment.Scanned) error {
		if x.Damage != nil {
			return p.salvage(ctx, store, q.Chain.Epoch, id, logs, wanted, nil)
		}
		p.add(id, x.Size, x.Directory.Slices, wanted)
		return nil
	})
}

// parts returns a copy of c for each run of wanted entries in batches.
func (c Copy) parts(batches []fragment.Batch, wanted fsm.Ranges) (all []Copy) {
	for len(batches) > 0 {
		n := 1
		for n < len(batches) && batches[n].From() == batches[n-1].To() {
			n++
		}
		for _, r := range within(wanted, batches[0].From(), batches[n-1].To()) {
			c.From, c.To = r.From, r.To
			all = append(all, c)
		}
		batches = batches[n:]
	}
	return all
}

func rangesOf(all []Entries) map[stay]fsm.Ranges {
	uses := make(map[stay][]fsm.Use)
	for _, x := range all {
		k := stay{x.Log, x.Attachment}
		uses[k] = append(uses[k], fsm.Use{Range: fsm.Range{From: x.From, To: x.To}})
	}
	ranges := make(map[stay]fsm.Ranges)
	for k, some := range uses {
		ranges[k] = fsm.Union(some)
	}
	return ranges
}
