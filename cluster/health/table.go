package health

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
)

// probation is how long a sick node must pass its checks, by its number of relapses. A node that
// stays well for the longest one has no relapses again.
var probation = retry.Backoff{Min: 5 * time.Second, Max: 10 * time.Minute}

// Table has a leader's verdicts. It keeps at most one record for each node. The zero value is
// empty. It is not safe for concurrent use.
type Table struct {
	records map[string]*record // by identity
}

type record struct {
	Sick
	passing time.Time // since when it has passed every check; zero if it failed the last
	lifted  time.Time // when the verdict ended; zero while the node is sick
}

// Inherit returns a table with the verdicts of the previous leader. Their probations start again.
func Inherit(verdicts []Sick) Table {
	t := Table{records: make(map[string]*record, len(verdicts))}
	for _, x := range verdicts {
		t.records[x.Identity] = &record{Sick: x}
	}
	return t
}

// sick returns a node's record if the node is sick, and otherwise nil.
func (t *Table) sick(identity string) *record {
	if r := t.records[identity]; r != nil && r.lifted.IsZero() {
		return r
	}
	return nil
}

// Cause returns why a boot of a node is sick, or 0.
func (t *Table) Cause(identity string, boot uint64) Cause {
	if r := t.sick(identity); r != nil && r.Boot == boot {
		return r.Cause
	}
	return 0
}

// Failing reports whether a node is sick, and has not begun to pass its checks.
func (t *Table) Failing(identity string) bool {
	r := t.sick(identity)
	return r != nil && r.passing.IsZero()
}

// All returns the verdicts, sorted by identity.
func (t *Table) All() (all []Sick) {
	for _, r := range t.records {
		if r.lifted.IsZero() {
			all = append(all, r.Sick)
		}
	}
	slices.SortFunc(all, func(a, b Sick) int { return cmp.Compare(a.Identity, b.Identity) })
	return all
}

// Fail makes a boot of a node sick, or restarts its probation. It reports whether the verdict is new.
func (t *Table) Fail(identity string, boot uint64, cause Cause, now time.Time) (isNew bool) {
	before := t.records[identity]
	if t.Cause(identity, boot) != 0 {
		before.Cause = cause
		before.Probation = false
		before.passing = time.Time{}
		return false
	}
	r := &record{Sick: Sick{Verdict: Verdict{Cause: cause, Since: now.Round(0)}, Identity: identity, Boot: boot}}
	if before != nil && before.Boot == boot {
		r.Relapses = before.Relapses + 1
	}
	if t.records == nil {
		t.records = make(map[string]*record)
	}
	t.records[identity] = r
	return true
}

// Pass records that a node has passed a check. It reports whether that ends its verdict.
func (t *Table) Pass(identity string, now time.Time) (lifted bool) {
	r := t.sick(identity)
	if r == nil {
		return false
	}
	if r.passing.IsZero() {
		r.Probation = true
		r.passing = now
	}
	if now.Sub(r.passing) < probation.Delay(int(r.Relapses)) {
		return false
	}
	r.lifted = now
	return true
}

// Doubt records a check that a node has neither passed nor failed. The time of its probation starts again with the
// next one that it passes, but it keeps serving its clients.
func (t *Table) Doubt(identity string) {
	if r := t.sick(identity); r != nil {
		r.passing = time.Time{}
	}
}

// OnProbation returns the nodes that pass their checks, beginning with the one that has done so for longest.
func (t *Table) OnProbation() (identities []string) {
	for identity, r := range t.records {
		if r.lifted.IsZero() && !r.passing.IsZero() {
			identities = append(identities, identity)
		}
	}
	slices.SortFunc(identities, func(a, b string) int {
		return cmp.Or(t.records[a].passing.Compare(t.records[b].passing), cmp.Compare(a, b))
	})
	return identities
}

// Lift ends a node's verdict before its probation has ended.
func (t *Table) Lift(identity string, now time.Time) {
	if r := t.sick(identity); r != nil {
		r.lifted = now
	}
}

// Prune forgets the boots that are over, and the relapses of nodes that have stayed well.
func (t *Table) Prune(current func(identity string, boot uint64) bool, now time.Time) {
	maps.DeleteFunc(t.records, func(_ string, r *record) bool {
		stayedWell := !r.lifted.IsZero() && now.Sub(r.lifted) >= probation.Max
		return stayedWell || !current(r.Identity, r.Boot)
	})
}
