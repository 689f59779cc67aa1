package visibility

import (
	"encoding/json"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

// An accepted loss is a range of lost entries that an operator has given up. The node's own readers go on past those, and
// wait at any other loss, because a copy may still be put back.

const (
	// describedMax bounds the ranges in the description of a log.
	describedMax = 100
	// cleanedMax bounds the ranges that a base records, so that they fit the attributes of its log.
	cleanedMax = 4
)

// AcceptedLosses returns the accepted losses among the uncleaned entries of a log.
func AcceptedLosses(m *fsm.State, log fragment.LogID) (all fsm.Ranges) {
	l, ok := m.Log(log)
	if !ok {
		return nil
	}
	for _, x := range fsm.AcceptedLosses(m, l) {
		all = append(all, fsm.Range{From: x.From, To: x.To})
	}
	return union(all)
}

// IsAcceptedLoss reports whether the loss of a range of a log's own entries is accepted. Unlike AcceptedLosses, it knows
// of journals whose loss was accepted by a release before 0.7.0.
func IsAcceptedLoss(m *fsm.State, log fragment.LogID, r fsm.Range) bool {
	if LossesCover(AcceptedLosses(m, log), r.From, r.To) {
		return true
	}
	l, ok := m.Log(log)
	if !ok {
		return false
	}
	x, ok := l.ExtentAt(r.From)
	return ok && fsm.EntryLossAccepted(m, x.Epoch, fsm.LostEntries{Attachment: x.Attachment, From: r.From, To: r.To})
}

// LossesCover reports whether all of the LSNs [from, to) lie in the ranges.
func LossesCover(all fsm.Ranges, from, to fragment.LSN) bool {
	return all.Count(from, to) == uint64(to-min(from, to))
}

// union sorts and joins ranges.
func union(all []fsm.Range) fsm.Ranges {
	uses := make([]fsm.Use, len(all))
	for i, r := range all {
		uses[i].Range = r
	}
	return fsm.Union(uses)
}

// baseAttributes are the attributes of a base's log. Its blocks cannot tell lost entries from replaced ones.
type baseAttributes struct {
	Lost    [][2]fragment.LSN `json:"lost,omitempty"`
	Earlier *earlierBase      `json:"earlier,omitempty"`
	Ends    []baseEnd         `json:"ends,omitempty"` // of the bases before Earlier, oldest first
}

// LossAttributes returns the attributes of a base that lacks lost entries in some ranges; "" if there are none.
// It joins the oldest ranges if there are too many.
func LossAttributes(ranges []fsm.Range) string {
	all := union(ranges)
	if len(all) == 0 {
		return ""
	}
	if extra := len(all) - cleanedMax; extra > 0 {
		all[extra].From = all[0].From
		all = all[extra:]
	}
	var a baseAttributes
	for _, r := range all {
		a.Lost = append(a.Lost, [2]fragment.LSN{r.From, r.To})
	}
	b, _ := json.Marshal(a) // integers always encode
	return string(b)
}

// CleanedLosses returns the ranges of a log's cleaned part in which cleanings have gone past lost entries.
func CleanedLosses(m *fsm.State, l *fsm.Log) []fsm.Range {
	stored, ok := m.Log(l.Base.ID())
	if !ok {
		return nil
	}
	return LossesInBase(stored, l)
}

// LossesInBase is CleanedLosses, given the log that stores the base of l. That may be nil.
func LossesInBase(stored, l *fsm.Log) (all []fsm.Range) {
	var a baseAttributes
	if stored == nil || json.Unmarshal([]byte(stored.Config.Attributes), &a) != nil { // a first base usually has no attributes
		return nil
	}
	for _, r := range a.Lost {
		if from, to := max(r[0], l.Start()), min(r[1], l.First); from < to {
			all = append(all, fsm.Range{From: from, To: to})
		}
	}
	return all
}

// DescribeLosses returns api.LogInfo.AcceptedLosses.
func DescribeLosses(m *fsm.State, log fragment.LogID) (all []api.LostRange) {
	l, ok := m.Log(log)
	if !ok {
		return nil
	}
	cleaned := CleanedLosses(m, l)
	if len(AcceptedLosses(m, l.Base.ID())) > 0 { // only the base's directory could tell which LSNs those are
		cleaned = []fsm.Range{{From: l.Start(), To: l.First}}
	}
	ranges := slices.Concat(cleaned, AcceptedLosses(m, log))
	for _, r := range ranges[:min(len(ranges), describedMax)] {
		all = append(all, api.LostRange(r))
	}
	return all
}
