package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/chainmeta"
	"github.com/wpd-io/wpd/wal/trash"
)

// Entries can be lost although every object that an index names is intact: a sealer or a recovery has left a gap, or
// has skipped LSNs. A run reports those as verification does.

const (
	reasonGap     = "it was lost before its chain was sealed"
	reasonSkipped = "its chain was sealed or recovered without these entries"
	// searchTimeout bounds what each run spends on describeCopy, whose work grows with the damaged chains.
	searchTimeout = time.Minute
)

// errOpenAll ends a pass that has opened only the new cuts, and needs the others to tell whether entries are lost.
var errOpenAll = errors.New("all cuts must be opened")

// usesOf returns who needs the entries of a row's attachment. A row may reach beyond its extent, and neither readers
// nor verification count those LSNs.
func usesOf(s *fsm.State, r chainmeta.Row) []fsm.Use {
	uses := trash.Uses(s, r.Log, r.Attachment)
	for i, u := range uses {
		if u.Log.ID == r.Log {
			uses[i].Range = trash.WithinExtent(u, r.Attachment)
		}
	}
	return slices.DeleteFunc(uses, func(u fsm.Use) bool { return u.From >= u.To })
}

// keptRanges returns the parts of some rows of a chain that a log, a fork or the trash needs, without those whose loss is
// accepted. accepted says that there are such parts.
func keptRanges(s *fsm.State, e fragment.Epoch, rows ...chainmeta.Row) (kept []Range, accepted bool) {
	for _, r := range rows {
		for _, u := range usesOf(s, r) {
			x := fsm.LostEntries{Attachment: r.Attachment, From: max(r.First, u.From), To: min(r.End(), u.To)}
			switch {
			case x.From >= x.To:
			case fsm.EntryLossAccepted(s, e, x):
				accepted = true
			default:
				kept = append(kept, Range{Log: u.Log.Name, First: x.From, End: x.To})
			}
		}
	}
	return kept, accepted
}

// checkRows reports the lost rows of a cut, and notes which LSNs have a row. x is its index, which is empty if it is lost.
func (p *pass) checkRows(e fragment.Epoch, cut fragment.Cut, x *fragment.Index) {
	if x.To == 0 {
		p.unindexed[e] = true
	}
	for r := range chainmeta.Rows(cut, x) {
		if r.Lost {
			p.reportLost(r.Object().Key(e), e, r)
		}
	}
	if p.previous != nil {
		return
	}
	for _, l := range x.Logs {
		covered := p.covered[l.Attachment]
		for _, r := range l.Rows {
			if n := len(covered); n > 0 && covered[n-1].To == r.First {
				covered[n-1].To = r.End()
			} else {
				covered = append(covered, fsm.Range{From: r.First, To: r.End()})
			}
		}
		p.covered[l.Attachment] = covered
	}
}

func (p *pass) reportLost(key string, e fragment.Epoch, r chainmeta.Row) {
	if kept, _ := keptRanges(p.state, e, r); len(kept) > 0 {
		p.addDamage(Damage{Object: key, Reason: reasonSkipped, Ranges: kept})
		p.noteLost(e, r)
	}
}

// LostEntries is entries that a log has stored on a chain, and that the cluster's bucket has lost.
type LostEntries struct {
	Epoch fragment.Epoch
	Log   fragment.LogID
	fsm.LostEntries
}

// noteLost adds the parts of some rows that are needed to p.lost, unless their loss is accepted.
func (p *pass) noteLost(e fragment.Epoch, rows ...chainmeta.Row) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range rows {
		for _, needed := range fsm.Union(usesOf(p.state, r)) {
			x := LostEntries{e, r.Log, fsm.LostEntries{Attachment: r.Attachment, From: max(r.First, needed.From), To: min(r.End(), needed.To)}}
			isNew := len(p.lost) < damagedKept && !slices.Contains(p.lost, x)
			if x.From < x.To && isNew && !fsm.EntryLossAccepted(p.state, e, x.LostEntries) {
				p.lost = append(p.lost, x)
			}
		}
	}
}

// describeCopy says whether the target has the lost entries, for example in the objects of an earlier run.
func (p *pass) describeCopy(ctx context.Context) string {
	const unknown = "This copy may have what is lost"
	if p.CountIntact == nil || len(p.lost) == 0 {
		return unknown
	}
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	intact, err := p.CountIntact(ctx, p.Target, p.state.Cluster().ID, p.lost)
	if err != nil {
		return fmt.Sprintf("%s (%v)", unknown, err)
	}
	var total uint64
	for _, x := range p.lost {
		total += uint64(x.To - x.From)
	}
	knowsAll := len(p.lost) < damagedKept && len(p.unindexed) == 0
	switch {
	case intact == total && knowsAll:
		return "This copy has all of the lost entries intact"
	case intact > 0:
		return "This copy has some of the lost entries intact"
	case slices.ContainsFunc(p.damaged, Damage.ofCleanedPart): // the search does not know a base's originals
		return unknown + ": its earlier runs keep the entries from before the log's last cleaning, if they had them"
	case knowsAll:
		return "This copy has none of the lost entries"
	}
	return unknown
}

// stay is the LSNs that the cuts of a chain must have of one attachment.
type stay struct {
	log   fragment.LogID
	epoch fragment.Epoch
	fsm.Range
}

// stays returns those of all logs and of the trash, on the chosen chains.
func (p *pass) stays(chosen func(fragment.Epoch) bool) map[fragment.Attachment]stay {
	all := make(map[fragment.Attachment]stay)
	add := func(log fragment.LogID, e fragment.Epoch, a fragment.Attachment, first, end fragment.LSN) {
		if !chosen(e) {
			return
		}
		if _, unsealed := p.tails[uint64(e)]; unsealed || end == 0 { // checkEnds covers the tails
			end = min(cmp.Or(end, fsm.NoEnd), p.cutEnd(a))
		}
		if known, ok := all[a]; ok {
			first, end = min(first, known.From), max(end, known.To)
		}
		all[a] = stay{log, e, fsm.Range{From: first, To: end}}
	}
	for l := range chainmeta.LogsAndTrash(p.state) {
		for _, x := range l.Shared() {
			add(x.Log, x.Epoch, x.Attachment, x.First, x.End)
		}
		for _, x := range l.AllExtents() {
			add(l.ID, x.Epoch, x.Attachment, x.First, x.End)
		}
	}
	return all
}

// checkHoles reports the kept LSNs that no index has a row for. Errors: errOpenAll.
func (p *pass) checkHoles() error {
	if p.previous != nil {
		return p.checkNewSeals()
	}
	all := p.stays(func(e fragment.Epoch) bool { return !p.unindexed[e] }) // a lost index is reported
	for _, a := range slices.Sorted(maps.Keys(all)) {
		s := all[a]
		covered := p.covered[a]
		slices.SortFunc(covered, func(a, b fsm.Range) int { return cmp.Compare(a.From, b.From) })
		next := s.From
		for _, r := range append(covered, fsm.Range{From: s.To, To: s.To}) {
			if end := min(r.From, s.To); next < end {
				p.reportLost(fragment.ChainPrefix(s.epoch), s.epoch, chainmeta.Row{Log: s.log, Attachment: a, Row: fragment.Row{First: next, Count: uint64(end - next)}})
			}
			next = max(next, r.To)
		}
	}
	return nil
}

// checkNewSeals returns errOpenAll if a chain that was sealed since the previous run may end before one of its extents.
// Any other hole is made by a recovery, which needs a new copy.
func (p *pass) checkNewSeals() error {
	sealed := make(map[fragment.Epoch]bool)
	for c := range p.state.Chains() {
		if was := p.previous.chain(c.Epoch); c.State == fsm.ChainSealed && (was == nil || was.State != fsm.ChainSealed) {
			sealed[c.Epoch] = true
		}
	}
	if len(sealed) == 0 {
		return nil
	}
	for a, s := range p.stays(func(e fragment.Epoch) bool { return sealed[e] }) {
		reached := max(s.From, p.cutEnd(a))
		if reached >= s.To {
			continue
		}
		if kept, _ := keptRanges(p.state, s.epoch, chainmeta.Row{Log: s.log, Attachment: a, Row: fragment.Row{First: reached, Count: uint64(s.To - reached)}}); len(kept) > 0 {
			return errOpenAll
		}
	}
	return nil
}
