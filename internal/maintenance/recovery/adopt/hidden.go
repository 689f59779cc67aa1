package adopt

import (
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
)

// Up to feature level 7, a recovery may begin a stay without an attach record where the stay before it begins. That
// leaves the earlier extent empty, and hides its entries.

// uncoverEntries gives each empty extent of the base the entries that its chain has. All chains must be sealed.
func (a *adoption) uncoverEntries(ctx context.Context) error {
	logs := a.sealedLogs()
	defer logs.close()
	for _, l := range slices.Collect(a.state.Logs("")) {
		extents := slices.Clone(l.AllExtents())
		changed := false
		for i := len(extents) - 1; i > 0; i-- {
			before, x := &extents[i-1], &extents[i]
			if before.First != before.End || x.Attachment > a.in.Base.HighestAttachment() {
				continue
			}
			end, err := logs.hiddenEnd(ctx, l, *before, *x)
			if err != nil {
				return fmt.Errorf("log %s: look for entries that its extents hide: %w", l.Name, err)
			}
			if end != 0 {
				before.End, x.First = end, end
				changed = true
			}
		}
		if !changed {
			continue
		}
		if err := a.replaceExtents(l.Unpacked(), extents); err != nil {
			return fmt.Errorf("log %s: uncover its entries: %w", l.Name, err)
		}
	}
	return nil
}

// hiddenEnd returns the end of the entries that a log keeps under an empty extent. It returns 0 if there are none,
// or if the next extent has entries with the same LSNs.
func (s *sealedLogs) hiddenEnd(ctx context.Context, l *fsm.Log, empty, next fsm.Extent) (end fragment.LSN, _ error) {
	for row, err := range s.storedRows(ctx, l, empty) {
		if err != nil {
			return 0, err
		}
		end = row.End()
	}
	if end == 0 || next.End != 0 && next.End < end {
		return 0, nil
	}
	for row, err := range s.storedRows(ctx, l, next) {
		if err != nil || row.First < end {
			return 0, err
		}
		break
	}
	return end, nil
}

// storedRows yields the rows of a stay that are not lost, from the log's trim point on, whatever the extent's end.
func (s *sealedLogs) storedRows(ctx context.Context, l *fsm.Log, x fsm.Extent) iter.Seq2[fragment.Row, error] {
	return func(yield func(fragment.Row, error) bool) {
		v, stored := s.viewOf(x.Epoch)
		if !stored {
			return
		}
		stay := segment.Stay{Log: l.ID, Attachment: x.Attachment, First: x.First}
		for from := max(x.First, l.First); ; {
			rows, err := s.reader.Rows(ctx, v, stay, from, lossRows)
			if err != nil && !errs.Damaged(err) { // the search for losses reports damage
				yield(fragment.Row{}, err)
			}
			if err != nil || len(rows) == 0 || rows[len(rows)-1].End() <= from {
				return
			}
			for _, row := range rows {
				if !row.Lost && !yield(row, nil) {
					return
				}
			}
			from = rows[len(rows)-1].End()
		}
	}
}

// replaceExtents keeps the log as it is if other metadata, such as a fork's, contradict the new extents.
func (a *adoption) replaceExtents(l *fsm.Log, extents []fsm.Extent) error {
	before, err := clone(a.state)
	if err != nil {
		return err
	}
	next := *l
	next.Extents = extents
	if err := a.remove(l); err != nil {
		return err
	}
	if err = a.put(next); err == nil {
		err = a.state.Check()
	}
	if err != nil {
		a.state = before
		a.report.conflict("log %s (%d): an earlier recovery has hidden entries, which cannot be given back: %v", l.Name, l.ID, err)
	}
	return nil
}
