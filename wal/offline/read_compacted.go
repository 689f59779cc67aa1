package offline

import (
	"context"
	"sort"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
)

// cuts reads what a chain holds of an attachment before chain.start.
func (r *reading) cuts(ctx context.Context, g *ledger, st *position) error {
	for _, cut := range r.chain.cuts[r.firstCut(ctx, st):] {
		if r.over() || st.next >= st.limit {
			break
		}
		var err error
		if cut.Compacted() {
			err = r.compacted(ctx, g, st, cut)
		} else {
			err = r.objects(ctx, g, st, cut.From, cut.To)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// firstCut skips the cuts whose states show that they end before r.next. An index that cannot
// be read shows nothing; the read meets the same error again if it needs that cut.
func (r *reading) firstCut(ctx context.Context, st *position) int {
	cuts := r.chain.cuts
	return sort.Search(len(cuts)-1, func(i int) bool {
		if !cuts[i].Compacted() {
			return true
		}
		x, err := r.bucket.compactedIndex(ctx, cuts[i])
		if err != nil {
			return true
		}
		s, _ := x.State(st.log)
		return s.Attachment > st.attachment || s.Attachment == st.attachment && s.End > r.next
	})
}

// compacted reads an attachment's rows of one compacted cut.
func (r *reading) compacted(ctx context.Context, g *ledger, st *position, cut fsm.Cut) error {
	x, err := r.bucket.compactedIndex(ctx, cut)
	if errs.Damaged(err) {
		g.losses = append(g.losses, cutLoss(cut, err))
		return nil
	}
	if err != nil {
		return err
	}
	rows := x.Find(st.log, st.attachment)
	rows = rows[sort.Search(len(rows), func(i int) bool { return rows[i].End() > r.next }):]
	rows = rows[:sort.Search(len(rows), func(i int) bool { return rows[i].First >= r.to || !st.within(rows[i].End()) })]
	for s, err := range segment.ScanRows(ctx, r.bucket.store, r.chain.epoch, segment.Stay{Log: st.log, Attachment: st.attachment}, rows) {
		if err != nil {
			return err
		}
		row := rows[0]
		g.advanceTo(st, row.First, cut.From-1)
		r.slice(st, row.Object().Key(r.chain.epoch), s)
		if rows, st.next = rows[1:], row.End(); r.over() {
			return nil
		}
	}
	switch s, _ := x.State(st.log); {
	case s.Attachment == st.attachment:
		g.advanceTo(st, min(s.End, st.limit), cut.To-1)
	case s.Attachment > st.attachment:
		g.advanceTo(st, st.limit, cut.To-1)
	}
	g.settle(0)
	return nil
}

// slice yields the entries and the losses of a slice, in order.
func (r *reading) slice(st *position, key string, s segment.Slice) {
	loseBefore := func(lsn fragment.LSN) {
		for ; len(s.Damage) > 0 && s.Damage[0].From < lsn; s.Damage = s.Damage[1:] {
			d := s.Damage[0]
			r.loseStored(st, d.From, d.To, d.Object, d.Err)
		}
	}
	for _, b := range s.Batches {
		loseBefore(b.From())
		r.stored(key, b)
	}
	loseBefore(r.to)
}
