package offline

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment"
)

// cuts verifies the remaining cuts before chain.start.
func (cc *chainCheck) cuts(ctx context.Context) error {
	for _, cut := range cc.c.cuts {
		if cut.To <= cc.next {
			continue
		}
		if cut.Compacted() {
			if err := cc.compacted(ctx, cut); err != nil {
				return err
			}
			continue
		}
		for x, err := range segment.ScanRange(ctx, cc.store, cc.segment(cc.c.epoch), max(cut.From, cc.next), cut.To, cc.wholeObjects(ctx)) {
			if err == nil {
				err = cc.take(ctx, x)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// compacted verifies a compacted cut. If the metadata turn out to be stale, it takes back
// what it has reported, because the cut that replaces this one is verified from its start.
func (cc *chainCheck) compacted(ctx context.Context, cut fragment.Cut) error {
	before := *cc.r
	x, err := cc.compactedIndexes(ctx, cut)
	if x != nil && err == nil {
		err = cc.keptObjects(ctx, x)
	}
	if err != nil {
		*cc.r = before
		cc.parts = nil
		return err
	}
	cc.at, cc.next, cc.sums = cut.Index.Key, cut.To, segment.SumCheck{}
	if x != nil {
		cc.account(x)
	}
	return nil
}

var errIndexLost = errors.New("neither copy of this compacted index can be read")

// compactedIndexes checks both copies of a compacted index. If neither can be read, it
// enters the cut as lost and returns nil.
func (cc *chainCheck) compactedIndexes(ctx context.Context, cut fragment.Cut) (*fragment.Index, error) {
	p := CompactedPart{Chain: cc.segment(cc.c.epoch), Cut: cut, Sure: cc.mustExist}
	x, problems, err := p.checkIndex(ctx, cc.partChecks())
	if err != nil {
		return nil, err
	}
	for _, p := range problems {
		cc.problem(p)
	}
	if x == nil {
		l := cutLoss(cut, errIndexLost)
		l.named = true
		cc.g.all, cc.g.losses = append(cc.g.all, l), append(cc.g.losses, l)
	}
	return x, nil
}

// mustExist is Part.Sure for objects that the verifier's metadata name.
func (cc *chainCheck) mustExist(ctx context.Context) (bool, error) { return true, cc.checkFresh(ctx) }

func (cc *chainCheck) partChecks() *partChecks {
	if cc.parts == nil {
		cc.parts = &partChecks{store: cc.store, sure: cc.mustExist, count: cc.count}
	}
	return cc.parts
}

// positionRow is a row of a compacted index, with the position of its attachment.
type positionRow struct {
	*position
	fragment.Row
}

// keptObjects reads every fragment and pack of a compacted cut, and compares it with its rows.
func (cc *chainCheck) keptObjects(ctx context.Context, x *fragment.Index) error {
	rows := make(map[fragment.ObjectID][]positionRow)
	for _, l := range x.Logs {
		st := cc.g.stay(l.Log, l.Attachment)
		for _, row := range l.Rows {
			if st != nil && !row.Lost && row.End() > st.next {
				rows[row.Object()] = append(rows[row.Object()], positionRow{st, row})
			}
		}
	}
	var ids []fragment.ObjectID
	for _, o := range x.Objects {
		if rows[o.ID] != nil {
			ids = append(ids, o.ID)
		}
	}
	for o, err := range segment.ScanObjects(ctx, cc.store, cc.segment(cc.c.epoch), ids, cc.wholeObjects(ctx)) {
		if err == nil {
			err = cc.keptObject(ctx, o, rows[ids[0]])
		}
		if err != nil {
			return err
		}
		ids = ids[1:]
	}
	return nil
}

func (cc *chainCheck) keptObject(ctx context.Context, x *segment.Scanned, rows []positionRow) error {
	if !isMissing(x.Damage) {
		cc.count(x.Size)
	}
	damage, before := x.Damage, cc.r.findings()
	for _, c := range x.Contents {
		if damage == nil {
			damage = c.Err
		}
	}
	for _, r := range rows {
		s, err := cc.rowSlice(ctx, x, r)
		if err != nil {
			return err
		}
		done := slices.IndexFunc(s.Batches, func(b fragment.Batch) bool { return b.To() > r.next })
		if done >= 0 {
			cc.ordered(r.position, x.Key, s.Batches[done:])
		}
		for _, d := range s.Damage {
			cc.lost(r.position, max(d.From, r.next), d.To, []*loss{{count: 1, key: x.Key, err: d.Err}})
			if damage == nil {
				damage = d.Err
			}
		}
	}
	cc.entries(x)
	if damage == nil {
		return nil
	}
	if cc.r.findings() == before {
		l := &loss{count: 1, key: x.Key, err: damage, settled: true}
		if err := cc.objectLoss(ctx, l, []indexedObject{compactedObject(x.Key, rows)}); err != nil {
			return err
		}
	}
	return cc.checkFresh(ctx)
}

// rowSlice returns what a reader gets for a row of an object.
func (cc *chainCheck) rowSlice(ctx context.Context, x *segment.Scanned, r positionRow) (segment.Slice, error) {
	i, found := slices.BinarySearchFunc(x.Contents, r.Offset, func(c segment.Content, offset uint32) int { return int(c.Offset) - int(offset) })
	if found {
		c := x.Contents[i]
		if c.Err == nil && c.Log == r.log && c.Attachment == r.attachment && c.Length == r.Length && r.Fits(c.Batches) {
			return segment.Slice{Batches: c.Batches}, nil
		}
	}
	if isMissing(x.Damage) || isNewer(x.Damage) {
		return segment.Slice{Damage: []segment.Damage{{From: r.First, To: r.End(), Object: x.Key, Err: x.Damage}}}, nil
	}
	// A reader fetches the slice by its row, so it needs neither header nor directory.
	for s, err := range segment.ScanRows(ctx, cc.store, cc.c.epoch, segment.Stay{Log: r.log, Attachment: r.attachment}, []fragment.Row{r.Row}) {
		return s, err
	}
	return segment.Slice{}, nil // not reached: the scan yields one result
}

// account checks that a compacted index has a row for every LSN that is still needed, and
// moves the ledger to the end of its cut.
func (cc *chainCheck) account(x *fragment.Index) {
	for _, l := range x.Logs {
		st := cc.g.stay(l.Log, l.Attachment)
		if st == nil {
			cc.mismatch(cc.at, fmt.Sprintf("has entries of log %d under attachment %d, which is not its", l.Log, l.Attachment))
			continue
		}
		for _, row := range l.Rows {
			cc.advance(st, row.First, x.From-1)
			if row.Lost {
				cc.lostRow(st, row)
			}
			if !st.within(row.End()) && (row.Lost || !cc.hidden(st, row.Object().Key(cc.c.epoch), row.First, row.End())) {
				cc.mismatch(cc.at, fmt.Sprintf("has entries of log %d up to LSN %d, its extent ends at %d", l.Log, row.End(), st.limit))
			}
			st.next = max(st.next, row.End())
		}
	}
	for _, s := range x.States {
		if st := cc.g.stay(s.Log, s.Attachment); st != nil {
			st.attached = true
			if cc.advance(st, s.End, x.To-1); st.next != s.End {
				cc.mismatch(cc.at, fmt.Sprintf("says that log %d ends at LSN %d, its entries end at %d", s.Log, s.End, st.next))
			}
		}
	}
	for _, a := range sorted(cc.g.stays) { // the states name only a log's last attachment
		st := cc.g.stays[a]
		if s, _ := x.State(st.log); s.Attachment > a && st.limit != 0 {
			cc.advance(st, st.limit, x.To-1)
		}
	}
	cc.g.settle(0)
}

// lostRow reports what the ledger has not passed of a lost row.
func (cc *chainCheck) lostRow(st *position, row fragment.Row) {
	key := row.Object().Key(cc.c.epoch)
	cc.lost(st, st.next, row.End(), []*loss{{count: 1, key: key, err: &segment.LostError{Object: key, Epoch: cc.c.epoch, N: row.N}}})
}

// advance records that an attachment had reached lsn at the end of object n. Ranges that no log needs have no rows, and
// are not lost.
func (cc *chainCheck) advance(st *position, lsn fragment.LSN, n uint64) {
	st.next = max(st.next, cc.meta.extents[st.attachment].First)
	for _, r := range cc.meta.needed(st.log, st.attachment) {
		if r.From < lsn {
			st.next = max(st.next, r.From)
			cc.g.advanceTo(st, min(r.To, lsn), n)
		}
	}
	st.next = max(st.next, lsn)
	cc.g.advanceTo(st, lsn, n)
}
