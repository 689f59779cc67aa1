package reindex

import (
	"context"
	"slices"
	"sort"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/blobstore/overlay"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/checked"
)

const (
	// objectsAtOnce bounds the objects whose entries are read at the same time.
	objectsAtOnce = 16
	// A pack may have replaced thousands of small fragments that each have many logs. So objects up to
	// smallBytes are read once and held, prefetchBytes of them at most.
	smallBytes    = 1 << 20
	prefetchBytes = 64 << 20
)

// copier writes the packs of one draft.
type copier struct {
	*rebuild
	draft   *draft
	sources segment.Store
	stays   map[stay]*stayRows
	pack    fragment.PackBuilder
	packs   map[fragment.ObjectID]uint32 // with the bytes of their slices
}

// copyHoles copies the intact batches of the holes into new packs, and adds those to the good rows.
// It returns the bytes of each pack's slices.
func (r *rebuild) copyHoles(ctx context.Context, d *draft, all []*stayRows) (map[fragment.ObjectID]uint32, error) {
	c := &copier{rebuild: r, draft: d, stays: make(map[stay]*stayRows), packs: make(map[fragment.ObjectID]uint32)}
	sources := make([][]fragment.Row, len(all))
	for i, s := range all {
		c.stays[s.stay] = s
		sources[i] = r.sourcesOf(s)
	}
	var err error
	if c.sources, err = r.prefetch(ctx, sources); err != nil {
		return nil, err
	}
	for i, s := range all {
		if err := c.copyStay(ctx, s, sources[i]); err != nil {
			return nil, err
		}
	}
	if err := c.flush(ctx); err != nil {
		return nil, err
	}
	for _, s := range all {
		sortRows(s.good)
	}
	return c.packs, nil
}

// sourcesOf returns the slices that may have batches of the holes, by First. A damaged one may still have some.
func (r *rebuild) sourcesOf(s *stayRows) (rows []fragment.Row) {
	if len(s.holes) == 0 {
		return nil
	}
	for row := range r.spares.overlapping(s.stay, fsm.Range{From: s.holes[0].From, To: s.holes[len(s.holes)-1].To}) {
		if isWanted(s.holes, row) {
			rows = append(rows, row)
		}
	}
	for _, row := range s.bad {
		if !row.Lost && r.listed.Has(row.Object()) && isWanted(s.holes, row) {
			rows = append(rows, row)
		}
	}
	sortRows(rows)
	return rows
}

// source is a batch that has been read.
type source struct {
	fragment.Batch
	bound fragment.TimeBound
}

// copyStay merges the batches of rows in the order of their LSNs. It reads a row only if those before it lack something.
func (c *copier) copyStay(ctx context.Context, s *stayRows, rows []fragment.Row) error {
	var read []source     // by From; not copied yet
	var next fragment.LSN // after the last batch that is copied
	for len(rows) > 0 || len(read) > 0 {
		batchIsNext := len(read) > 0 && (len(rows) == 0 || read[0].From() <= max(next, rows[0].First))
		if batchIsNext {
			b := read[0]
			read = read[1:]
			if b.From() >= next && isWanted(s.holes, fragment.Row{First: b.From(), Count: uint64(b.To() - b.From())}) {
				if err := c.add(ctx, s.log, b); err != nil {
					return err
				}
				next = b.To()
			}
			continue
		}
		row := rows[0]
		rows = rows[1:]
		if row.End() <= next {
			continue
		}
		batches, err := readRow(ctx, c.sources, c.Chain.Epoch, s.stay, row)
		if err != nil {
			return err
		}
		read = withBatches(read, batches, row.RecordTime)
	}
	return nil
}

// withBatches merges batches into read.
func withBatches(read []source, batches []fragment.Batch, bound fragment.TimeBound) []source {
	if len(batches) == 0 {
		return read
	}
	merged := make([]source, 0, len(read)+len(batches))
	for _, b := range batches {
		n := sort.Search(len(read), func(i int) bool { return read[i].From() > b.From() })
		merged = append(append(merged, read[:n]...), source{b, bound})
		read = read[n:]
	}
	return append(merged, read...)
}

func (c *copier) add(ctx context.Context, log fragment.LogID, b source) error {
	if c.pack.Len()+b.Len() > fragment.FragmentBytes {
		if err := c.flush(ctx); err != nil {
			return err
		}
	}
	c.pack.Add(log, b.Batch, b.bound, fragment.Origin{}) // a recovery ends all positions
	return nil
}

func (c *copier) flush(ctx context.Context) error {
	if c.pack.Len() == 0 {
		return nil
	}
	id := fragment.ObjectID{Job: c.jobOf(c.draft), N: uint64(len(c.packs) + 1)}
	f := c.pack.Freeze(c.Chain.Cluster, c.Chain.Epoch, id.Job, id.N)
	c.pack = fragment.PackBuilder{}
	key := id.Key(c.Chain.Epoch)
	if err := c.store.Create(ctx, key, f.Parts...); err != nil {
		return errs.Object("create", key, err)
	}
	// The commit gives up the last other copies, so it must not rest on one response of the store.
	if _, _, err := c.store.ReadRange(ctx, key, int64(f.Size)-1, 1); err != nil {
		return errs.Object("read back", key, err)
	}
	for _, slice := range f.Directory.Slices {
		s := c.stays[stay{slice.Log, slice.Attachment}]
		s.good = append(s.good, slice.Row(id))
		c.packs[id] += slice.Length
	}
	return nil
}

// prefetch returns a store that holds the small objects among those of some rows.
func (r *rebuild) prefetch(ctx context.Context, sources [][]fragment.Row) (segment.Store, error) {
	ids := make(map[fragment.ObjectID]bool)
	for _, row := range slices.Concat(sources...) {
		ids[row.Object()] = true
	}
	held := overlay.New(r.store, overlay.Options{})
	left := int64(prefetchBytes)
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(objectsAtOnce)
	for _, id := range sortedIDs(ids) {
		size := r.spares.objects[id].size
		if size == 0 || size > min(smallBytes, left) {
			continue
		}
		left -= size
		g.Go(func() error {
			// A damaged object is not held, so that a reader gets its second try from the store.
			o, err := checked.ReadOnce(ctx, r.store, checked.At(r.Chain.Cluster, r.Chain.Epoch, id), checked.Whole)
			if err == nil {
				held.PutIfAbsent(o.Key, o.Data)
			}
			if errs.Damaged(err) {
				return nil
			}
			return err
		})
	}
	return held, g.Wait()
}
