package visibility

import (
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

// CheckKept returns *api.TrimmedError unless a log's extents still hold an LSN. That includes an LSN in the cleaned
// part, for which the caller turns to the base.
func CheckKept(l *fsm.Log, lsn fragment.LSN) error {
	switch {
	case lsn < l.Start():
		return &api.TrimmedError{LSN: lsn, First: l.Start()}
	case lsn < l.First:
		return &api.TrimmedError{LSN: lsn, First: l.First}
	}
	return nil
}

// ExtentAt returns the extent that holds an LSN, and whether the log shares it as a fork. The End of the log's own last
// extent is 0, because the metadata may not know it.
func ExtentAt(l *fsm.Log, lsn fragment.LSN) (_ fragment.SharedExtent, shared, found bool) {
	if all := l.Fork.From(lsn); len(all) > 0 && all[0].First <= lsn {
		return all[0], true, true
	}
	x, found := l.ExtentAt(lsn)
	if !found {
		return fragment.SharedExtent{}, false, false
	}
	if last, _ := l.Last(); x == last {
		return ownExtent(l, x, 0), false, true
	}
	return ownExtent(l, x, x.End), false, true
}

// Extents returns the extents of a log in order: those that it shares as a fork, and then its own, of which the last
// ends at end.
func Extents(l *fsm.Log, end fragment.LSN) []fragment.SharedExtent {
	extents := slices.Clone(l.Shared())
	own := l.AllExtents()
	for i, x := range own {
		to := end
		if i+1 < len(own) {
			to = own[i+1].First
		}
		extents = append(extents, ownExtent(l, x, to))
	}
	return extents
}

func ownExtent(l *fsm.Log, x fsm.Extent, end fragment.LSN) fragment.SharedExtent {
	return fragment.SharedExtent{Log: l.ID, Epoch: x.Epoch, Attachment: x.Attachment, First: x.First, End: end, Key: l.Config.Key}
}
