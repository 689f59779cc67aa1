package sim

import (
	"cmp"
	"slices"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
)

// storm has everything go wrong, each at its time, and be over at its time. The events
// are those of so many storms.
func (w *world) storm(events []event, storms int) {
	type moment struct {
		at time.Duration
		do func()
	}
	var all []moment
	late := time.Since(w.start) // by how much the plan is delayed: by what came before it, and by repairs
	for storm := 1; storm < storms; storm++ {
		at := time.Duration(storm) * (stormSpan + calmSpan)
		all = append(all, moment{at, func() {
			w.awaitRepair()
			late = time.Since(w.start) - at
		}})
	}
	for _, e := range events {
		all = append(all, moment{e.at, func() { w.begin(e) }}, moment{e.until, func() { w.end(e) }})
	}
	slices.SortStableFunc(all, func(a, b moment) int { return cmp.Compare(a.at, b.at) })
	for _, m := range all {
		_ = retry.Sleep(w.Context(), m.at+late-time.Since(w.start))
		m.do()
	}
}

func (w *world) begin(e event) {
	w.logf("%s: %s", e.kind, e.what)
	e.fault.begin(w)
}

// end ends a fault, which counts if it had an effect.
func (w *world) end(e event) {
	hits := e.fault.end(w)
	w.logf("over: %s: %s: %d hits", e.kind, e.what, hits)
	if hits == 0 {
		w.result.Vain[e.kind]++
		return
	}
	w.result.Faults[e.kind]++
	w.ledger.Fault(e.kind, 1)
}
