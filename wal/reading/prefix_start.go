package reading

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
)

// A position names the LSNs of few logs. In any other, a stream goes on at the first entry after the position's point. Where
// only a bound of that is known, it starts too early and says so.

// startOf returns an LSN before which the reader has all entries of a log that the stream meets for the first time, or 0 if
// it has all of the part. mayRepeat says that it may also have later ones.
func (st *prefixStream) startOf(ctx context.Context, r *partReader) (start fragment.LSN, mayRepeat bool, err error) {
	m, point := r.m, st.at.From
	// Without traces, nothing tells how much of a newer base lies before the point.
	hasUntracedBase := m.Base != nil && m.Base.Log > point.Base && st.lacksTraces(st.scan, m)
	switch {
	case st.inFirstRound():
		return m.Start(), false, nil
	case m.ID > point.Log:
		return min(m.Start(), cmp.Or(m.InheritedFrom, r.first, m.Start())), false, nil
	case r.first == 0 && !hasUntracedBase:
		return 0, false, nil
	case r.first == 0:
		// No row lies after the point. If the scan has seen the one that follows the base, that lies before the point.
		if seen, err := st.s.scanHasSeen(ctx, st.scan, r.log, m.First); err != nil || seen {
			return 0, false, err
		}
		return m.Start(), true, nil
	case r.first <= m.First && hasUntracedBase:
		return min(m.Start(), r.first), true, nil
	case !st.at.Inexact:
		return r.first, r.startsEarly, nil
	}
	start, err = st.heldFrom(ctx, r)
	return start, r.startsEarly || start < r.first, err
}

// errSearching interrupts heldFrom, so that the caller gets a position with its progress.
var errSearching = errors.New("the search for held entries goes on")

// heldFrom returns the part's first LSN, or the start of the oldest transaction that was open there. An earlier stream has
// held back the entries from that start on, and an inexact position does not say so. It may read the log's whole backlog.
func (st *prefixStream) heldFrom(ctx context.Context, r *partReader) (fragment.LSN, error) {
	txns := r.log.Txns()
	if txns == nil || txns.Version <= r.first { // no marker follows
		return txns.Stable(r.first), nil
	}
	if st.at.Log != r.m.ID || st.at.Search.Next == 0 {
		st.enter(r.m.ID)
		st.at.Search = api.MarkerSearch{Next: max(r.first, r.m.First), Start: r.first}
	}
	search := &st.at.Search
	search.Start = txns.Stable(min(search.Start, r.first))
	if r.first < r.m.First { // a marker may be gone
		return min(r.first, r.m.Start()), nil
	}
	stored := st.s.transientStream(r.log, api.ReadRequest{Value: uint64(search.Next), To: txns.Version, Uncommitted: true})
	defer stored.Close() //nolint:errcheck // it only frees
	stored.counted = fsm.NoEnd
	for began := time.Now(); ; {
		search.Next = stored.Position()
		if time.Since(began) >= positionEvery && st.scope.Level >= api.LevelExactPositions {
			return 0, errSearching
		}
		c, err := stored.Next(ctx)
		switch {
		case err == io.EOF:
			return search.Start, nil
		case errs.Has[*api.DataLossError](err): // it may have had a marker; the read reports it
		case errs.Has[*api.TrimmedError](err), c.Cleaned.To > r.first: // it has passed the part, and may have removed a marker
			return r.m.Start(), nil
		case err != nil:
			return 0, err
		}
		for _, b := range c.Batches {
			if first := b.Txn(); first != 0 {
				search.Start = min(search.Start, first)
			}
		}
	}
}
