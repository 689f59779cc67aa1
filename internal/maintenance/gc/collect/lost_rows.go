package collect

import (
	"context"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// hasLostRows is among the objects that a cut needs if its index has a lost row. It names the opening, which always stays.
var hasLostRows = fragment.ObjectID{}

// lostRows are the entries that an index has lost rows for, and whose loss is not accepted.
type lostRows struct {
	index   fragment.IndexRef
	entries []fsm.LostEntries
}

// fillsLostRow reports whether a fragment of the cut that was loaded last has entries which its index has given up. A
// lost row names only one of the fragments that an operator may put back for a recovery. It is true with every error.
func (f *finder) fillsLostRow(ctx context.Context, e fragment.Epoch, cut fragment.Cut, n uint64) (bool, error) {
	if !f.kept.has(hasLostRows) {
		return false, nil
	}
	if f.lost.index != cut.Index {
		x, _, err := indexstore.ReadRows(ctx, f.store, cut.Index)
		if err != nil {
			return true, f.unreadIndex(ctx, err, fmt.Sprintf("objects [%d, %d) of chain %d", cut.From, cut.To, uint64(e)))
		}
		f.lost = lostRows{cut.Index, f.unaccepted(e, x)}
	}
	if len(f.lost.entries) == 0 {
		return false, nil
	}
	for x, err := range segment.ScanRange(ctx, f.store, segment.Chain{Cluster: f.state.Cluster().ID, Epoch: e}, n, n+1, segment.ScanOptions{}) {
		if err != nil {
			return true, err
		}
		return x.Damage != nil || slices.ContainsFunc(x.Directory.Slices, f.lost.overlap), nil
	}
	return true, nil // not reached: the scan yields one result
}

// unaccepted returns the entries of the lost rows that a log still needs, unless their loss is accepted.
func (f *finder) unaccepted(e fragment.Epoch, x *fragment.Index) (all []fsm.LostEntries) {
	for _, l := range x.Logs {
		for _, row := range l.Rows {
			if !row.Lost {
				continue
			}
			for _, needed := range fsm.Union(f.state.Uses(l.Log, l.Attachment)) {
				lost := fsm.LostEntries{Attachment: l.Attachment, From: max(row.First, needed.From), To: min(row.End(), needed.To)}
				if lost.From < lost.To && !fsm.EntryLossAccepted(f.state, e, lost) {
					all = append(all, lost)
				}
			}
		}
	}
	return all
}

func (l lostRows) overlap(s fragment.Slice) bool {
	return slices.ContainsFunc(l.entries, func(x fsm.LostEntries) bool {
		return x.Attachment == s.Attachment && x.From < s.End() && s.First < x.To
	})
}
