package offline

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/trash"
	"github.com/wpd-io/wpd/wal/visibility"
)

// LostEntries returns the entries that are lost with a problem, as its chain stores them. It returns false for a
// problem that is about an object only.
func (p Problem) LostEntries() (fsm.LostEntries, bool) {
	x := fsm.LostEntries{Attachment: p.Attachment, From: p.From, To: p.To}
	if p.PiecesTo != 0 {
		x.From, x.To = p.PiecesFrom, p.PiecesTo
	}
	return x, x.Attachment != 0 && x.From != 0 && x.From < x.To
}

// Accepted reports whether an operator has accepted all that is lost with a problem. For lost entries, it is not
// enough that their object was accepted, so new damage to that object is a problem again.
func (p Problem) Accepted(s *fsm.State) bool {
	if p.Kind == KindNewer || p.Repair == RepairCopy {
		return false
	}
	if x, ok := p.LostEntries(); ok {
		return fsm.EntryLossAccepted(s, p.Chain, x)
	}
	for _, key := range p.keys() {
		if !fsm.ObjectLossAccepted(s, key) {
			return false
		}
	}
	return true
}

// keys returns those of the problem's object, and of the consecutive ones that it counts.
func (p Problem) keys() []string {
	keys := []string{p.Object}
	if e, first, err := fragment.ParseChainKey(p.Object); err == nil {
		for i := uint64(1); i < p.Objects; i++ {
			keys = append(keys, fragment.ChainKey(e, first+i))
		}
	}
	return keys
}

// Losses returns the arguments of fsm.NewAcceptLoss that end the problems which no recovery repairs, also those
// beyond VerifyOptions.Keep. They name the objects of lost entries too, which stay damaged when those are trimmed.
// Only a report for one VerifyOptions.Chain has them, and they are not part of its JSON. There are none while the
// bucket has Intact entries, which a recovery must take first.
func (r *Report) Losses() ([]fsm.LostObjects, []fsm.LostEntries) { return r.lostObjects, r.lostEntries }

// problem reports a problem, or a note if its loss is accepted. at are the objects that may have held its entries.
func (v *verifier) problem(p Problem, at ...*loss) {
	p = p.classified()
	if v.opts.Chain != 0 && p.Chain != v.opts.Chain {
		return
	}
	if v.isHistory(p.Object) {
		v.r.note(Problem{Kind: NoteHistory, Object: p.Object, Detail: string(p.Kind) + ": " + p.Detail + "; no entry and no start depends on it"})
		return
	}
	accepted := false
	v.meta.inState(func(s *fsm.State) { accepted = p.Accepted(s) })
	if accepted {
		v.r.accepted(p)
		return
	}
	v.unaccepted[p.Log] = true
	v.r.problem(p)
	if v.opts.Chain != 0 && p.Repair == RepairAccept {
		v.r.addLoss(p, at)
	}
}

// accepted reports a problem whose loss is accepted.
func (r *Report) accepted(p Problem) {
	r.AcceptedTotal++
	p.Detail = string(p.Kind) + ": " + p.Detail
	p.Kind = NoteAccepted
	p.Repair = ""
	r.note(p)
}

// noteCleanedLosses names the accepted losses that cleaning has gone past. No object and no reader shows them any more.
func (v *verifier) noteCleanedLosses(context.Context) error {
	logs := slices.Collect(maps.Values(v.meta.logs))
	slices.SortFunc(logs, func(a, b *fsm.Log) int { return cmp.Compare(a.ID, b.ID) })
	for _, l := range v.meta.trashed {
		logs = append(logs, trash.Marked(l))
	}
	for _, l := range logs {
		if l.Base == nil {
			continue
		}
		stored := v.meta.logs[l.Base.Log]
		for _, r := range visibility.LossesInBase(stored, l) {
			v.r.accepted(Problem{
				Kind: KindHole, Object: fragment.ChainsPrefix(), Log: l.ID, Name: l.Name, From: r.From, To: r.To,
				Detail: "compaction by key has gone past lost entries among these LSNs, so readers get no error there",
			})
		}
	}
	return nil
}

// addLoss adds to Losses.
func (r *Report) addLoss(p Problem, at []*loss) {
	if x, ok := p.LostEntries(); ok {
		r.lostEntries = append(r.lostEntries, x)
	}
	if at == nil {
		at = []*loss{{key: p.Object, count: max(p.Objects, 1)}}
	}
	for _, l := range at {
		o := fsm.LostObjects{Key: l.key, Count: l.count}
		repeated := len(r.lostObjects) > 0 && r.lostObjects[len(r.lostObjects)-1] == o
		if !repeated && l.err != errIndexLost && l.key != fragment.ChainPrefix(p.Chain) {
			r.lostObjects = append(r.lostObjects, o)
		}
	}
}

// lost reports a lost range.
func (v *verifier) lost(p Problem, at ...*loss) {
	var entries uint64
	switch {
	case p.Kind == KindNewer: // a newer program can read them
	case fsm.IsBase(p.Name): // these are pieces; base counts the entries in them
	case !visibility.IsSkipped(p.From, p.To):
		entries = uint64(p.To - p.From)
	default:
		p.Detail += "; it is unknown how many of these LSNs had an entry"
	}
	v.counting(entries, func() { v.problem(p, at...) })
	if l := v.logs[p.Log]; l != nil {
		l.skip()
	}
}

// counting counts entries as lost if report adds a problem, and as accepted if it adds only accepted losses.
func (v *verifier) counting(entries uint64, report func()) {
	problems, accepted := v.r.ProblemsTotal, v.r.AcceptedTotal
	report()
	switch {
	case v.r.ProblemsTotal > problems:
		v.r.Lost += entries
	case v.r.AcceptedTotal > accepted:
		v.r.AcceptedLost += entries
	}
}

// giveToCleaned gives the problems and the accepted losses of a base to the log that has it. owner returns 0 for
// any other log.
func (r *Report) giveToCleaned(owner func(base fragment.LogID) (fragment.LogID, string)) {
	for _, list := range [][]Problem{r.Problems, r.unlisted, r.Notes} {
		for i := range list {
			p := &list[i]
			if id, name := owner(p.Log); id != 0 {
				p.Log, p.Name = id, name
				p.PiecesFrom, p.PiecesTo = p.From, p.To
				p.From, p.To = 0, 0
				p.Detail += "; it belongs to the log's cleaned part"
			}
		}
	}
}

// inState calls f with the state that m was made from, or a later one. It does not call f if there is none.
func (m *metadata) inState(f func(*fsm.State)) {
	if m.view != nil {
		m.view(f)
	}
}
