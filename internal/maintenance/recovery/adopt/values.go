package adopt

import (
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// markUnknownValues gives the span of fsm.UnknownValues to the logs that may have lost the spans of large values. Only
// the entries tell of those. A node reads them later, so that the recovery takes no longer and needs no keys.
func (a *adoption) markUnknownValues() error {
	if a.Require(fsm.LevelValueSpans) != nil {
		return nil
	}
	for _, l := range slices.Collect(a.Logs("")) {
		from := a.unknownValuesFrom(l)
		if from == 0 {
			continue
		}
		if err := a.do(fsm.NewOpenValueSpan(l.ID, fsm.UnknownValues, from, 0)); err != nil {
			return fmt.Errorf("log %s: note that its large values are unknown: %w", l.Name, err)
		}
	}
	return nil
}

// unknownValuesFrom returns the first LSN that may end a value of which the metadata have no span, or 0. A base that
// is intact lacks only the last seconds, so it counts only for the logs that are known to have such values.
func (a *adoption) unknownValuesFrom(l *fsm.Log) fragment.LSN {
	_, partition := fsm.SplitPartition(l.Name)
	if fsm.Internal(l.Name) || partition > 0 || !l.Written() {
		return 0
	}
	known, ok := a.in.Base.Log(l.ID)
	if !ok && l.Fork != nil {
		known, _ = a.in.Base.Log(l.Fork.Ancestors[0].Log)
	}
	hasValues := known != nil && len(known.ValueSpans) > 0
	switch {
	case !hasValues && !a.in.Fresh && a.in.Damage == nil:
		return 0
	case !ok || len(l.ValueSpans) < len(known.ValueSpans) || known.UnknownValuesFrom() != 0: // a log that is put anew has none
		return l.Start()
	}
	last, _ := known.Last()
	return max(last.First, l.Start())
}
