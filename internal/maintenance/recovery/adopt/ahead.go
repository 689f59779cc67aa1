package adopt

import (
	"cmp"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
)

// clockMargin allows for the difference between the clocks of a chain's writer and of the node
// that stored a position.
const clockMargin = fragment.Micros(time.Minute / time.Microsecond)

// AheadPosition is a cursor or a group's offset that was committed when entries were lost with
// their journals. If its consumer wrote those entries, it would not write them again.
type AheadPosition struct {
	Kind  string         `json:"kind"` // "cursor" or "group"
	Name  string         `json:"name"`
	Log   string         `json:"log"`
	LogID fragment.LogID `json:"log_id"`
	Next  fragment.LSN   `json:"next_lsn"` // 0 if a transaction has yet to apply it
}

// listAhead fills Report.MayBeAhead. Nothing records to which logs a consumer writes, so it lists
// every position that was committed late enough.
func (a *adoption) listAhead(all []positions.Position) {
	since := a.in.Found.JournalsLostSince
	if since == 0 {
		return
	}
	a.report.JournalsLostSince = time.UnixMicro(int64(since)).UTC()
	for _, p := range all {
		l, exists := a.state.Log(p.Log)
		inTransaction := p.Pending != fragment.OpenTxn{}
		late := p.Kind != kindHold && p.Committed >= since-clockMargin
		if exists && (late || inTransaction) {
			a.report.MayBeAhead = append(a.report.MayBeAhead, AheadPosition{Kind: p.Kind, Name: p.Name, Log: l.Name, LogID: l.ID, Next: p.LSN})
		}
	}
	slices.SortFunc(a.report.MayBeAhead, func(x, y AheadPosition) int {
		return cmp.Or(cmp.Compare(x.Kind, y.Kind), cmp.Compare(x.Name, y.Name), cmp.Compare(x.Log, y.Log), cmp.Compare(x.Next, y.Next))
	})
}
