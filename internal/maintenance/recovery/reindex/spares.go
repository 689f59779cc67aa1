package reindex

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"slices"
	"sort"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
)

// spares are the needed slices of some objects, as their directories list them. They may overlap.
type spares struct {
	rows    map[stay][]fragment.Row // by First
	reach   map[stay][]fragment.LSN // for each row, the highest end up to it
	objects map[fragment.ObjectID]spareObject
}

type spareObject struct {
	size     int64
	bytes    uint32 // of all its slices
	salvaged bool   // its directory is damaged, and each row is one batch
	keptAsIs bool   // no compaction would have copied it
}

// A compaction keeps an object that has no dead entry, and whose size and average slice are at least these.
const (
	keptBytesMin      = 1 << 20
	keptSliceBytesMin = 256 << 10
)

func newSpares() *spares {
	return &spares{rows: make(map[stay][]fragment.Row), reach: make(map[stay][]fragment.LSN), objects: make(map[fragment.ObjectID]spareObject)}
}

// add takes those slices of an object that have needed entries.
func (p *spares) add(id fragment.ObjectID, size int64, all []fragment.Slice, needed func(stay) fsm.Ranges) {
	o := spareObject{size: size, keptAsIs: true}
	used := false
	for _, s := range all {
		k := stay{s.Log, s.Attachment}
		row := s.Row(id)
		count := needed(k).Count(row.First, row.End())
		o.bytes += s.Length
		o.keptAsIs = o.keptAsIs && count == row.Count
		if count > 0 {
			p.rows[k] = append(p.rows[k], row)
			used = true
		}
	}
	if used {
		o.keptAsIs = o.keptAsIs && o.bytes >= keptBytesMin && int(o.bytes)/len(all) >= keptSliceBytesMin
		p.objects[id] = o
	}
}

// salvage takes the intact batches of an object whose directory is damaged. take may be nil.
func (p *spares) salvage(ctx context.Context, store segment.Store, e fragment.Epoch, id fragment.ObjectID,
	logs map[fragment.Attachment]fragment.LogID, needed func(stay) fsm.Ranges, take func(fragment.Batch) bool,
) error {
	data, size, err := store.ReadRange(ctx, id.Key(e), 0, fragment.ObjectBytesMax)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return errs.Object("read", id.Key(e), err)
	}
	for at := 0; ; {
		skip := fragment.FindBatch(data[at:])
		if skip < 0 {
			return nil
		}
		at += skip
		b, _, err := fragment.SplitBatch(data[at:])
		if err != nil || b.Epoch() != e || b.Verify(logs[b.Attachment()]) != nil {
			at++
			continue
		}
		k := stay{logs[b.Attachment()], b.Attachment()}
		if needed(k).Count(b.From(), b.To()) > 0 && (take == nil || take(b)) {
			p.rows[k] = append(p.rows[k], fragment.Row{
				Job: id.Job, N: id.N, Offset: uint32(at), Length: uint32(b.Len()),
				First: b.From(), Count: uint64(b.To() - b.From()), TimeMin: b.FirstTime(), TimeMax: b.Time(),
			})
			p.objects[id] = spareObject{size: size, salvaged: true}
		}
		at += b.Len()
	}
}

// sort must be called after the last object.
func (p *spares) sort() {
	for k, rows := range p.rows {
		sortRows(rows)
		reach := make([]fragment.LSN, len(rows))
		var highest fragment.LSN
		for i, row := range rows {
			highest = max(highest, row.End())
			reach[i] = highest
		}
		p.reach[k] = reach
	}
}

// overlapping yields the rows that have any of some LSNs, by First.
func (p *spares) overlapping(k stay, r fsm.Range) iter.Seq[fragment.Row] {
	return func(yield func(fragment.Row) bool) {
		reach := p.reach[k]
		for _, row := range p.rows[k][sort.Search(len(reach), func(i int) bool { return reach[i] > r.From }):] {
			if row.First >= r.To {
				return
			}
			if row.End() > r.From && !yield(row) {
				return
			}
		}
	}
}

// repeats reports whether another object has any entry of a row.
func (p *spares) repeats(k stay, row fragment.Row) bool {
	for other := range p.overlapping(k, rangeOf(row)) {
		if other.Object() != row.Object() {
			return true
		}
	}
	return false
}

// scan calls visit for each of some objects, in order. A newer format is an error, not damage.
func scan(ctx context.Context, store segment.Store, c segment.Chain, ids []fragment.ObjectID, o segment.ScanOptions,
	visit func(fragment.ObjectID, *segment.Scanned) error,
) error {
	i := 0
	for x, err := range segment.ScanObjects(ctx, store, c, ids, o) {
		if err != nil {
			return err
		}
		if x.Damage != nil && !errs.Damaged(x.Damage) {
			return x.Damage
		}
		if err := visit(ids[i], x); err != nil {
			return err
		}
		i++
	}
	return nil
}

// findSpares reads the directories of the objects that no intact index has a row in. They are garbage, or belong to a
// lost index, or were put back after their loss.
func (r *rebuild) findSpares(ctx context.Context) (*spares, error) {
	p := newSpares()
	var unreadable []fragment.ObjectID
	ids := slices.DeleteFunc(r.listed.all(), func(id fragment.ObjectID) bool { return r.indexes.used[id] })
	err := scan(ctx, r.store, r.Chain, ids, segment.ScanOptions{}, func(id fragment.ObjectID, x *segment.Scanned) error {
		switch {
		case x.Damage == nil:
			return r.addSpare(ctx, p, id, x)
		case x.Kind == fragment.KindGap:
			return r.putMarker(ctx, fragment.KindGap, id.N)
		default:
			unreadable = append(unreadable, id)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if err := r.salvageAll(ctx, p, unreadable); err != nil {
		return nil, err
	}
	p.sort()
	return p, nil
}

func (r *rebuild) salvageAll(ctx context.Context, p *spares, ids []fragment.ObjectID) error {
	if len(ids) == 0 {
		return nil
	}
	logs := make(map[fragment.Attachment]fragment.LogID)
	for _, x := range r.needs.extentsOn(r.Chain.Epoch) {
		logs[x.attachment] = x.log
	}
	for _, k := range r.Attached {
		logs[k.Attachment] = k.Log
	}
	for _, id := range ids {
		take := func(b fragment.Batch) bool {
			return b.Txn() == 0 || !r.unseen(id, stay{logs[b.Attachment()], b.Attachment()}, fsm.Range{From: b.From(), To: b.To()})
		}
		if err := p.salvage(ctx, r.store, r.Chain.Epoch, id, logs, r.needs.of, take); err != nil {
			return err
		}
	}
	return nil
}

// readRow returns the intact batches of a row.
func readRow(ctx context.Context, store segment.Store, e fragment.Epoch, k stay, row fragment.Row) ([]fragment.Batch, error) {
	r := segment.NewReader(store, segment.NewCache(0), nil)
	defer r.Close()
	s, err := r.Slice(ctx, e, segment.Stay{Log: k.log, Attachment: k.attachment}, row)
	return s.Batches, err
}
