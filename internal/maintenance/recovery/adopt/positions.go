package adopt

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
)

const kindHold = "hold"

// SetBack is a stored position that was beyond the end of its log after a recovery.
type SetBack struct {
	Kind  string         `json:"kind"` // for example "cursor" or "hold"
	Name  string         `json:"name"`
	Log   string         `json:"log"`
	LogID fragment.LogID `json:"log_id"`
	From  fragment.LSN   `json:"from"`
	To    fragment.LSN   `json:"to"` // the log's end
}

// setBackPositions reports the positions that are beyond the end of their log, and moves the holds
// among them back to that end. The nodes move the other positions later: see package
// positions. All chains must be sealed.
func (a *adoption) setBackPositions(ctx context.Context) error {
	logs := a.sealedLogs()
	defer logs.close()
	var all []positions.Position
	for l := range a.state.Logs("") {
		for _, h := range l.Holds {
			all = append(all, positions.Position{Kind: kindHold, Name: h.Name, Log: l.ID, LSN: h.From})
		}
	}
	for _, list := range a.in.Positions {
		more, err := list(ctx, logs)
		if err != nil {
			return err
		}
		all = append(all, more...)
	}
	for _, p := range all {
		l, ok := a.state.Log(p.Log)
		if !ok {
			continue
		}
		end, err := logs.End(ctx, l)
		if err != nil {
			return err
		}
		if end == 0 || p.LSN <= end {
			continue
		}
		if p.Kind == kindHold {
			if err := a.apply(fsm.NewSetHold(l.ID, p.Name, end)); err != nil {
				return fmt.Errorf("set hold %q of log %s back: %w", p.Name, l.Name, err)
			}
		}
		a.report.SetBack = append(a.report.SetBack, SetBack{Kind: p.Kind, Name: p.Name, Log: l.Name, LogID: l.ID, From: p.LSN, To: end})
	}
	slices.SortFunc(a.report.SetBack, func(x, y SetBack) int {
		return cmp.Or(cmp.Compare(x.Log, y.Log), cmp.Compare(x.Kind, y.Kind), cmp.Compare(x.Name, y.Name))
	})
	a.listAhead(all)
	return a.listAborts(ctx, logs, all)
}
