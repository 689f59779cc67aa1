package segment

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// View is the readable part of a chain: its cuts, and either its seal or its open part.
type View struct {
	Chain  Chain
	Cuts   []fragment.Cut // as the metadata have them
	Sealed *fragment.Cut  // [last cut, seal), once the chain is sealed
	Open   Open           // set until the chain is sealed; it may know later cuts
	// Attached returns, for a sealed chain, the logs that are on no later chain. It is called if the last index must be
	// rebuilt.
	Attached func() []Stay
	// Fresh is the staleness check of the metadata that Cuts come from. The Reader calls it
	// after it has found an index missing or damaged. nil: nothing is ever collected.
	Fresh func(ctx context.Context) error
}

// cuts returns all ranges that have an index. The metadata's cuts come first: compaction
// replaces cuts without telling v.Open.
func (v View) cuts() []fragment.Cut {
	switch {
	case v.Open != nil:
		return extend(v.Cuts, v.Open.Cuts())
	case v.Sealed != nil:
		return append(slices.Clip(v.Cuts), *v.Sealed)
	}
	return v.Cuts
}

// extend returns cuts, continued by those of other that reach further. Merges and compactions only remove boundaries,
// so a cut that overlaps the end of cuts starts at one of their boundaries.
func extend(cuts, other []fragment.Cut) []fragment.Cut {
	j := cutAt(other, cutsEnd(cuts))
	if j == len(other) {
		return cuts
	}
	return slices.Concat(cuts[:cutAt(cuts, other[j].From)], other[j:])
}

// cutAt returns the index of the cut that holds object n, or len(cuts).
func cutAt(cuts []fragment.Cut, n uint64) int {
	return sort.Search(len(cuts), func(i int) bool { return cuts[i].To > n })
}

// Rows returns up to most rows of a log's attachment, starting with the one that holds from. They all come from one
// segment, so call again to continue. An empty result means that the chain does not hold that LSN, or not yet.
//
// Compaction drops the rows of trimmed entries, and Rows returns a lost row for those too.
// Errors: ErrStale; fragment.ErrCorrupt if nothing bounds what a lost index held; the store's.
func (r *Reader) Rows(ctx context.Context, v View, k Stay, from fragment.LSN, most int) ([]fragment.Row, error) {
	if v.Open != nil {
		if rows := v.Open.Rows(k, from, most); len(rows) > 0 && rows[0].N >= cutsEnd(v.Cuts) {
			return rows, nil
		}
	}
	cuts := v.cuts() // read after the rows, so that a concurrent cut cannot hide any
	x, i, j, err := r.search(ctx, v, cuts, k, from)
	if err != nil {
		return nil, err
	}
	if x == nil {
		if f, ok := v.Open.(*Follower); ok {
			return f.lostRows(k, from, cutsEnd(cuts)), nil
		}
		return nil, nil
	}
	rows := rowsFrom(x.Find(k.Log, k.Attachment), from, most)
	if len(rows) > 0 && rows[0].First <= from {
		return rows, nil
	}
	// The chain held it, but no index says where.
	if v.Fresh != nil && cuts[i].Compacted() && !slices.Contains(v.Cuts, cuts[i]) {
		return nil, fmt.Errorf("%w: they do not have %s yet, which may reflect a trim", ErrStale, cuts[i].Index.Key)
	}
	st, _ := x.State(k.Log)
	hole := fragment.Row{N: cuts[i].From, First: from, Count: uint64(st.End - from), Lost: true}
	if len(rows) > 0 {
		hole.Count = uint64(rows[0].First - from)
	}
	if _, index, err := fragment.ParsePackKey(cuts[i].Index.Key); err == nil && i < j {
		hole.Job, hole.N = index.Job, index.N
	}
	return []fragment.Row{hole}, nil
}

// search finds cuts[j], the first cut with a readable index at whose end the attachment is past lsn. It returns what
// rowsAt has of that index, or nil if there is none. The indexes of cuts[i:j] are lost, so lsn may lie in those cuts too.
func (r *Reader) search(ctx context.Context, v View, cuts []fragment.Cut, k Stay, lsn fragment.LSN) (found *fragment.Index, i, j int, err error) {
	var lost error
	j = len(cuts)
	for hi := j; i < hi; {
		mid := (i + hi - 1) / 2 // rounded down, because the last cut of a sealed chain is often empty
		at, x := mid, (*fragment.Index)(nil)
		for ; at < hi; at++ {
			if x, err = r.rowsAt(ctx, v, cuts[:at+1], k, lsn); !errors.Is(err, fragment.ErrCorrupt) {
				break
			}
			lost = err
		}
		if at == hi {
			hi = mid
			continue
		}
		if err != nil {
			return nil, 0, 0, err
		}
		if st, ok := x.State(k.Log); ok && st.Attachment >= k.Attachment && st.End > lsn {
			found, j, hi = x, at, mid
		} else {
			i = at + 1
		}
	}
	if found == nil && i < j {
		return nil, 0, 0, indexstore.EndLost(lost)
	}
	return found, i, j, nil
}

// Final returns the index at the end of a sealed chain, which knows where all
// its logs ended.
func (r *Reader) Final(ctx context.Context, v View) (*fragment.Index, error) {
	return r.wholeIndex(ctx, v, append(slices.Clip(v.Cuts), *v.Sealed))
}

// State returns a log's state at the known end of a chain. False means that the chain holds nothing of the log.
func (r *Reader) State(ctx context.Context, v View, log fragment.LogID) (fragment.LogState, bool, error) {
	if v.Sealed != nil {
		s, ok, err := r.stateAt(ctx, v, append(slices.Clip(v.Cuts), *v.Sealed), log)
		return s, ok, indexstore.EndLost(err)
	}
	s, ok, err := r.openState(ctx, v, log)
	s.RecordTimes = withOpenRows(v.Open, s)
	return s, ok, err
}

// openState is State of an unsealed chain, without the record times of the rows that are in no cut.
func (r *Reader) openState(ctx context.Context, v View, log fragment.LogID) (fragment.LogState, bool, error) {
	s, ok := v.Open.State(log)
	cuts := v.cuts() // read after the state, so that a concurrent cut cannot hide any of it
	if len(cuts) == 0 {
		return s, ok, nil
	}
	before, found, err := r.stateAt(ctx, v, cuts, log)
	switch {
	case err != nil:
		return fragment.LogState{}, false, indexstore.EndLost(err)
	case !found:
		return s, ok, nil
	case ok && s.Attachment >= before.Attachment:
		return before.Merge(s), true, nil
	}
	return before, true, nil
}
