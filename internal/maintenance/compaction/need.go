package compaction

import (
	"slices"
	"sort"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/retention"
)

// need is what a log and its forks need of one stay. The zero value needs nothing.
type need struct {
	uses   []fsm.Use
	ranges fsm.Ranges // their union
}

// staysPerView bounds how long the metadata are locked for a large index.
const staysPerView = 256

// needsOf returns the need of each element of x.Logs. The metadata are viewed after the cut
// was committed, so they know all its attachments.
func needsOf(view func(func(*fsm.State)), x *fragment.Index) []need {
	needs := make([]need, len(x.Logs))
	for from := 0; from < len(needs); from += staysPerView {
		view(func(s *fsm.State) {
			for i := from; i < min(from+staysPerView, len(needs)); i++ {
				needs[i].uses = s.Uses(x.Logs[i].Log, x.Logs[i].Attachment)
			}
		})
	}
	for i := range needs {
		needs[i].ranges = fsm.Union(needs[i].uses)
	}
	return needs
}

// has reports whether any of the entries [from, to) is needed.
func (n need) has(from, to fragment.LSN) bool { return n.ranges.Count(from, to) > 0 }

// liveRows returns the rows that hold a needed entry.
func (n need) liveRows(rows []fragment.Row) []fragment.Row {
	switch {
	case len(n.ranges) == 0:
		return nil
	case n.ranges[0].To == fsm.NoEnd:
		return slices.Clip(rows[sort.Search(len(rows), func(i int) bool { return rows[i].End() > n.ranges[0].From }):])
	}
	return slices.DeleteFunc(slices.Clone(rows), func(r fragment.Row) bool { return !n.has(r.First, r.End()) })
}

// liveBytes estimates the needed bytes of a row, as if its entries were of one size.
func (n need) liveBytes(row fragment.Row) uint64 {
	return uint64(row.Length) * n.ranges.Count(row.First, row.End()) / row.Count
}

// lasting reports whether any log needs a row that its retention will not trim soon. Retention trims no log of the trash.
func (n need) lasting(row fragment.Row, now fragment.Micros) bool {
	return slices.ContainsFunc(n.uses, func(u fsm.Use) bool {
		return u.Count(row.First, row.End()) > 0 && (u.Trash != nil || !expiresSoon(u.Log, row, now))
	})
}

// brief reports whether every log that needs the stay has an age limit of at most briefRetention.
func (n need) brief() bool {
	return !slices.ContainsFunc(n.uses, func(u fsm.Use) bool {
		age := u.Log.Config.RetentionAge
		return u.Trash != nil || age == 0 || age > briefRetention
	})
}

// dates reports whether retention needs a row's fragment to tell the age of entries whose time
// is in the future (see retention.TimeAhead). A short age limit keeps every such fragment. A long one
// would keep too many, so it keeps only a sample: the entries before one expire with it.
func (n need) dates(row fragment.Row, now fragment.Micros, sample bool) bool {
	return row.Job.IsZero() && retention.TimeAhead(row.TimeMax, now) && slices.ContainsFunc(n.uses, func(u fsm.Use) bool {
		age := u.Log.Config.RetentionAge
		return age > 0 && u.Count(row.First, row.End()) > 0 && (sample || age <= soon)
	})
}

// owner returns the log that a row's space counts for: the oldest that needs it, or else
// the one that wrote it.
func (n need) owner(row fragment.Row, writer fragment.LogID) fragment.LogID {
	for _, u := range n.uses {
		if u.Count(row.First, row.End()) > 0 {
			return u.Log.ID
		}
	}
	return writer
}
