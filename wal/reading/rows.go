package reading

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/visibility"
)

// place is an attachment of a log on a chain.
type place struct {
	view       chains.View
	attachment segment.Stay
	to         fragment.LSN   // where the next extent begins; 0 for the last
	key        fragment.KeyID // of the log that stored it
	// Of a shared extent: the log that reads it, and the row that was cut short at to.
	fork  fragment.LogID
	whole fragment.Row
}

// rows looks up at most most slices of a log, starting with the one that holds lsn. All belong to one
// attachment. Errors: *api.TrimmedError, api.ErrDeleted, metadata.ErrStale.
func (s *Service) rows(ctx context.Context, l *Log, lsn fragment.LSN, most int) (place, []fragment.Row, error) {
	m, err := s.meta.Log(l.id)
	if err != nil {
		return place{}, nil, err
	}
	x, shared, found := visibility.ExtentAt(m, lsn)
	if !found {
		return place{}, nil, s.unlessTrimmed(l, lsn)
	}
	if shared {
		return s.sharedRows(ctx, l, x, lsn, most)
	}
	to := x.End
	at := place{attachment: segment.Stay{Log: l.id, Attachment: x.Attachment, First: x.First}, to: to, key: l.key}
	rows, err := s.rowsAt(ctx, &at, x.Epoch, lsn, most)
	if len(rows) == 0 || rows[0].Lost {
		// Compaction drops trimmed rows. The log must be no older here than the chain was.
		if err := s.unlessTrimmed(l, lsn); err != nil {
			return place{}, nil, err
		}
	}
	if err == nil && len(rows) > 0 && rows[0].Lost && to == 0 {
		err = s.unlessAttachedAgain(ctx, at)
	}
	if last, _ := m.Last(); len(rows) == 0 && to == 0 && at.view.Sealed != nil {
		to = last.End // not 0 if the log was detached, and all before it was durable then
	}
	switch {
	case err != nil:
		return place{}, nil, chains.StoreError(err, "look up LSN %d of log %d", lsn, l.id)
	case len(rows) == 0 && to > lsn:
		// The chain is sealed, and the log has reached beyond these LSNs.
		rows = []fragment.Row{{First: lsn, Count: uint64(to - lsn), Lost: true}}
	case len(rows) > 0 && rows[0].Lost && to > lsn && rows[0].End() > to:
		// The states that bound a hole may be those of a later attachment on the same chain.
		hole := rows[0]
		hole.Count = uint64(to - hole.First)
		rows = []fragment.Row{hole}
	}
	return at, rows, nil
}

// unlessAttachedAgain returns metadata.ErrStale if the chain holds a later attachment of the log than the
// last one that the metadata showed. The entries of that attachment look like a hole in this one.
func (s *Service) unlessAttachedAgain(ctx context.Context, at place) error {
	state, _, err := s.reader.State(ctx, at.view.View, at.attachment.Log)
	if err == nil && state.Attachment > at.attachment.Attachment {
		return fmt.Errorf("%w: log %d has attachment %d by now", metadata.ErrStale, at.attachment.Log, state.Attachment)
	}
	if errors.Is(err, fragment.ErrCorrupt) {
		return nil // a lost index says nothing, and the caller reports the loss
	}
	return err
}

// unlessTrimmed returns *api.TrimmedError or api.ErrDeleted if an LSN is no longer kept.
func (s *Service) unlessTrimmed(l *Log, lsn fragment.LSN) error {
	m, err := s.meta.Log(l.id)
	if err != nil {
		return err
	}
	return visibility.CheckKept(m, lsn)
}

// rowsAt looks up slices in one chain. If the view of a followed chain lacks them, it reads the bucket,
// which has everything that was ever durable.
func (s *Service) rowsAt(ctx context.Context, at *place, e fragment.Epoch, lsn fragment.LSN, most int) (rows []fragment.Row, err error) {
	for synced := false; ; synced = true {
		var f *follow
		if at.view, f, err = s.readable(ctx, e); err != nil {
			return nil, err
		}
		rows, err = s.reader.Rows(ctx, at.view.View, at.attachment, lsn, most)
		if err != nil || len(rows) > 0 || f == nil || synced {
			return rows, err
		}
		if err := unlessUnfollowed(f.sync(ctx)); err != nil {
			return nil, err
		}
	}
}

// readSlice reads the slice of a row. Damage in the result is real. Errors: metadata.ErrStale if the
// row has to be looked up again; the store's.
func (s *Service) readSlice(ctx context.Context, at place, row fragment.Row) (segment.Slice, error) {
	slice, err := s.reader.SliceIn(ctx, at.view.View, at.attachment, at.stored(row))
	if err != nil {
		return segment.Slice{}, err
	}
	return s.confirmDamage(ctx, at, row, slice)
}

// confirmDamage returns the reader's part of a slice that was read for a row. If that part is damaged
// and the object may have been collected, it returns metadata.ErrStale instead.
func (s *Service) confirmDamage(ctx context.Context, at place, row fragment.Row, slice segment.Slice) (segment.Slice, error) {
	if slice = at.forFork(slice); len(slice.Damage) == 0 || row.Lost { // a lost row was checked when it was looked up
		return slice, nil
	}
	if used := at.view.Meta; !used.SameObjects(s.meta.Note(used.Epoch)) {
		return segment.Slice{}, fmt.Errorf("%w: chain %d has changed", metadata.ErrStale, uint64(used.Epoch))
	}
	return slice, at.view.Fresh(ctx)
}

// Rows is wal.Service.Rows.
func (s *Service) Rows(ctx context.Context, l *Log, from fragment.LSN, most int) (rows []fragment.Row, err error) {
	err = s.meta.RetryStale(ctx, func() error {
		return s.withLog(l, func(m *fsm.Log) error {
			if m.Base.Holds(from) {
				rows, err = s.cleanedRows(ctx, l, m, from, math.MinInt64, most)
				return err
			}
			var at place
			at, rows, err = s.rows(ctx, l, from, max(most, 1))
			if len(rows) > 0 && most > 1 {
				s.walkAhead(l, at, rows[len(rows)-1].End())
			}
			return err
		})
	})
	return slices.Clone(rows), err // the index is shared
}
