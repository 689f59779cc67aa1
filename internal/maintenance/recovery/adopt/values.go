package adopt

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// markUnknownValues gives the span of fsm.UnknownValues to the logs that may have lost the spans of large values. Only
// the entries tell of those. A node reads them later, so that the recovery takes no longer and needs no keys.
func (a *adoption) markUnknownValues(ctx context.Context) error {
	saved := a.savedLogs()
	defer saved.close()
	for _, l := range slices.Collect(a.state.Logs("")) {
		from, err := a.unknownValuesFrom(ctx, saved, l)
		if err != nil {
			return err
		}
		if from == 0 {
			continue
		}
		if err := a.apply(fsm.NewOpenValueSpan(l.ID, fsm.UnknownValues, from, 0)); err != nil {
			return fmt.Errorf("log %s: note that its large values are unknown: %w", l.Name, err)
		}
	}
	return nil
}

// unknownValuesFrom returns the first LSN that may end a value of which the metadata have no span, or 0. A value's
// span is opened before its first chunk is stored. So the base has the span of each value that ends among the entries
// which it covers, and only the later entries are searched. saved is the result of savedLogs.
func (a *adoption) unknownValuesFrom(ctx context.Context, saved *sealedLogs, l *fsm.Log) (fragment.LSN, error) {
	_, partition := fsm.SplitPartition(l.Name)
	if fsm.Internal(l.Name) || partition > 0 || !l.Written() {
		return 0, nil
	}
	known, inBase := a.in.Base.Log(l.ID)
	if !inBase && l.Fork != nil {
		known, _ = a.in.Base.Log(l.Fork.Ancestors[0].Log)
	}
	if known == nil || len(l.ValueSpans) < len(known.ValueSpans) { // a log that is put anew has no spans
		return l.Start(), nil
	}
	var end fragment.LSN
	for _, stay := range a.stays[l.ID] {
		end = max(end, stay.End)
	}
	if end == 0 {
		return 0, nil
	}
	from, err := saved.coveredEnd(ctx, known)
	if err != nil {
		return 0, err
	}
	if !inBase {
		from = min(from, l.Fork.At)
	}
	from = max(from, l.Start())
	if from >= end {
		return 0, nil
	}
	return min(from, cmp.Or(l.UnknownValuesFrom(), from)), nil // an earlier recovery's search may be unfinished
}

// savedLogs is sealedLogs for the logs of the base. A chain that is unsealed there ends with its last cut there.
func (a *adoption) savedLogs() *sealedLogs {
	logs := a.sealedLogs()
	for c := range a.in.Base.Unsealed() {
		v := a.view(c)
		if last := len(v.Cuts) - 1; last >= 0 {
			v.Sealed = &v.Cuts[last]
			v.Cuts = v.Cuts[:last]
		}
		logs.views[c.Epoch] = v
	}
	return logs
}

// coveredEnd returns an LSN that a log of the base had reached when the base was saved.
func (s *sealedLogs) coveredEnd(ctx context.Context, known *fsm.Log) (fragment.LSN, error) {
	last, _ := known.Last()
	reached := max(known.OwnFirst(), last.First, last.End)
	if v, ok := s.views[last.Epoch]; ok && v.Sealed == nil { // the chain had no cut
		return reached, nil
	}
	end, err := s.End(ctx, known)
	return max(reached, end), err
}
