package offline

import (
	"context"
	"sort"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
)

// cuts reads what a chain holds of an attachment before chain.start.
func (s *scanning) cuts(ctx context.Context, g *ledger, st *position) error {
	for _, cut := range s.chain.cuts[s.firstCut(ctx, st):] {
		if s.over() || st.next >= st.limit {
			break
		}
		var err error
		if cut.Compacted() {
			err = s.compacted(ctx, g, st, cut)
		} else {
			err = s.objects(ctx, g, st, cut.From, cut.To)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// firstCut skips the cuts whose states show that they end before s.next. An index that cannot
// be read shows nothing; the read meets the same error again if it needs that cut.
func (s *scanning) firstCut(ctx context.Context, st *position) int {
	cuts := s.chain.cuts
	return sort.Search(len(cuts)-1, func(i int) bool {
		if !cuts[i].Compacted() {
			return true
		}
		x, err := s.bucket.compactedIndex(ctx, cuts[i])
		if err != nil {
			return true
		}
		state, _ := x.State(st.log)
		return state.Attachment > st.attachment || state.Attachment == st.attachment && state.End > s.next
	})
}

// compacted reads an attachment's rows of one compacted cut.
func (s *scanning) compacted(ctx context.Context, g *ledger, st *position, cut fragment.Cut) error {
	x, err := s.bucket.compactedIndex(ctx, cut)
	if errs.Damaged(err) {
		g.losses = append(g.losses, cutLoss(cut, err))
		return nil
	}
	if err != nil {
		return err
	}
	rows := x.Find(st.log, st.attachment)
	rows = rows[sort.Search(len(rows), func(i int) bool { return rows[i].End() > s.next }):]
	rows = rows[:sort.Search(len(rows), func(i int) bool { return rows[i].First >= s.to || !st.within(rows[i].End()) })]
	for slice, err := range segment.ScanRows(ctx, s.bucket.store, s.chain.epoch, segment.Stay{Log: st.log, Attachment: st.attachment}, rows) {
		if err != nil {
			return err
		}
		row := rows[0]
		g.advanceTo(st, row.First, cut.From-1)
		s.slice(row.Object().Key(s.chain.epoch), slice)
		if rows, st.next = rows[1:], row.End(); s.over() {
			return nil
		}
	}
	switch state, _ := x.State(st.log); {
	case state.Attachment == st.attachment:
		g.advanceTo(st, min(state.End, st.limit), cut.To-1)
	case state.Attachment > st.attachment:
		g.advanceTo(st, st.limit, cut.To-1)
	}
	g.settle(0)
	return nil
}

// slice passes on the batches and the losses of a slice, in order.
func (s *scanning) slice(key string, slice segment.Slice) {
	loseBefore := func(lsn fragment.LSN) {
		for ; len(slice.Damage) > 0 && slice.Damage[0].From < lsn; slice.Damage = slice.Damage[1:] {
			d := slice.Damage[0]
			s.lose(d.From, d.To, d.Object, d.Err)
		}
	}
	for _, b := range slice.Batches {
		loseBefore(b.From())
		s.stored(key, b)
	}
	loseBefore(s.to)
}
