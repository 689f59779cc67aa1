package reading

import (
	"context"
	"fmt"
	"io"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/metadata"
)

// A position names no log's LSN. So a stream that began at one must find out where to go on in each log that has changed.
// In doubt it starts too early, because a reader can skip repeats.

// startOf returns an LSN before which the reader has all entries of a log that the stream meets for the first time. It
// returns 0 if the reader has all of the part.
func (st *prefixStream) startOf(ctx context.Context, r *partReader) (fragment.LSN, error) {
	m, point := r.m, st.at.From
	hasNewBase := m.Base != nil && m.Base.Log > point.Base
	switch {
	case m.ID > point.Log:
		return m.Start(), nil
	case r.first == 0 && !hasNewBase:
		return 0, nil
	case r.first == 0:
		// No row lies after the point. If the scan has seen the one that follows the base, that lies before the point.
		if seen, err := st.scanHasSeen(ctx, r.log, m.First); err != nil || seen {
			return 0, err
		}
		return m.Start(), nil
	case r.first <= m.First && hasNewBase: // nothing tells how much of the base lies before the point
		return m.Start(), nil
	case r.first <= m.First:
		return m.First, nil
	}
	// The log may have moved, and the scan's view of its earlier chain may be older than that of the later one.
	if x, _ := m.ExtentAt(r.first); x.First == r.first && r.first > m.OwnFirst() {
		seen, err := st.scanHasSeen(ctx, r.log, r.first-1)
		if err != nil {
			return 0, err
		}
		if !seen {
			return 0, fmt.Errorf("%w: log %q has moved", metadata.ErrStale, m.Name)
		}
	}
	return st.heldFrom(ctx, r)
}

// scanHasSeen reports whether the row with an LSN lies before the end of the scan. If the row exists, a new scan sees it.
func (st *prefixStream) scanHasSeen(ctx context.Context, l *Log, lsn fragment.LSN) (bool, error) {
	m, err := st.s.meta.Log(l.id)
	if err != nil {
		return false, err
	}
	x, found := m.ExtentAt(lsn)
	if found && x.End > lsn {
		if _, hasMore := st.scan.end.Next(x.Epoch); !hasMore {
			return true, nil
		}
	}
	at, rows, err := st.s.rows(ctx, l, lsn, 1)
	if errs.Has[*api.TrimmedError](err) {
		return false, nil
	}
	if err != nil || len(rows) == 0 {
		return false, err
	}
	epoch := at.view.Chain.Epoch
	end, hasMore := st.scan.end.Next(epoch)
	scanned := st.scan.chains[epoch]
	switch row := rows[0]; {
	case !hasMore:
		return true, nil
	case scanned == nil:
		return false, nil
	case row.Lost && at.view.Sealed == nil && row.N == 0:
		return false, fmt.Errorf("%w: chain %d is not known up to LSN %d of log %q", api.ErrUnavailable, uint64(epoch), lsn, l.name)
	case row.Job.IsZero():
		return row.N < end, nil
	}
	return scanned.view.Meta.SameObjects(at.view.Meta), nil
}

// markerSearch is the progress of heldFrom. That may read a log's whole backlog, which can outlast a call of Next.
type markerSearch struct {
	log   fragment.LogID
	next  fragment.LSN // to look at
	start fragment.LSN // the result so far
}

// heldFrom returns the part's first LSN, or the start of the oldest transaction that was open there. An earlier stream
// has held back the entries from that start on.
func (st *prefixStream) heldFrom(ctx context.Context, r *partReader) (fragment.LSN, error) {
	txns := r.log.Txns()
	if txns == nil || txns.Version <= r.first { // no marker follows
		return txns.Stable(r.first), nil
	}
	search := &st.search
	if search.log != r.m.ID {
		*search = markerSearch{log: r.m.ID, next: r.first, start: r.first}
	}
	search.start = txns.Stable(min(search.start, r.first))
	stored := st.s.transientStream(r.log, api.ReadRequest{Value: uint64(search.next), To: txns.Version, Uncommitted: true})
	defer stored.Close() //nolint:errcheck // it only frees
	stored.counted = fsm.NoEnd
	for {
		search.next = stored.Position()
		c, err := stored.Next(ctx)
		switch {
		case err == io.EOF:
			return search.start, nil
		case errs.Has[*api.DataLossError](err): // it may have had a marker; the read reports it
		case errs.Has[*api.TrimmedError](err), c.Cleaned.To > r.first: // it has passed the part, and may have removed a marker
			return r.m.Start(), nil
		case err != nil:
			return 0, err
		}
		for _, b := range c.Batches {
			if first := b.Txn(); first != 0 {
				search.start = min(search.start, first)
			}
		}
	}
}
