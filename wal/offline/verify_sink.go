package offline

import (
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// batches implements sink.
func (cc *chainCheck) batches(st *position, n uint64, all []fragment.Batch) {
	cc.ordered(st, fragment.ChainKey(cc.c.epoch, n), all)
}

// ordered counts batches of the object with that key, and checks their order.
func (cc *chainCheck) ordered(st *position, key string, all []fragment.Batch) {
	l := cc.logs[st.log]
	for _, b := range all {
		cc.r.Batches++
		cc.r.Entries += uint64(b.Count())
		if l == nil {
			continue // deleted, or attached since the logs were looked up
		}
		for _, wrong := range l.next(b) {
			cc.problem(Problem{Kind: KindOrder, Object: key, Log: st.log, Name: l.name, From: b.From(), To: b.To(), Detail: wrong})
		}
	}
}

// lost implements sink. Entries that neither their log nor a fork needs are not lost.
func (cc *chainCheck) lost(st *position, from, to fragment.LSN, at []*loss) {
	floor := cc.meta.floor(st.log, st.attachment)
	p := Problem{Object: cc.at, Log: st.log, Name: cc.name(st.log), From: max(from, floor), To: to, Chain: cc.c.epoch, Attachment: st.attachment, StoredBy: st.log}
	needed := cc.meta.needed(st.log, st.attachment).Count(from, to) > 0
	switch {
	case len(at) > 0 && !needed:
		return // the damaged objects are reported by themselves
	case len(at) > 0:
		p.Kind = kindOf(at[0].err)
		p.Object = at[0].key
		p.Detail = reason(at[0].err)
		for i, l := range at {
			l.named = true
			p.Objects++
			if l.err != errIndexLost { // the count of errIndexLost is that of the collected objects
				p.Objects += l.count - 1
			}
			if i > 0 {
				p.Detail += fmt.Sprintf("; %s: %s", l.key, reason(l.err))
			}
		}
	case cc.atEnd:
		p.Kind, p.Detail = KindMissing, "is not there, though the log went on"
	default:
		p.Kind, p.Detail = KindHole, "goes on behind these entries, which are nowhere"
	}
	cc.lostToForks(st, from, p, at)
	if p.From >= to {
		if needed {
			return
		}
		p.From, p.To = 0, 0
		p.Attachment, p.StoredBy = 0, 0
		p.Detail += fmt.Sprintf("; LSNs [%d, %d) are trimmed or deleted, so %s", from, to, noEntryLost)
	}
	cc.verifier.lost(p, at...)
}

// duplicate implements sink.
func (cc *chainCheck) duplicate(st *position, n uint64, from, to fragment.LSN) {
	if cc.hidden(st, fragment.ChainKey(cc.c.epoch, n), from, to) {
		return
	}
	cc.problem(Problem{Kind: KindDouble, Object: fragment.ChainKey(cc.c.epoch, n), Log: st.log, Name: cc.name(st.log),
		From: from, To: to, Detail: "holds entries that are also stored elsewhere"})
}

// hidden reports entries beyond the end of their extent as a problem for a recovery, if that would give them back: the
// extent is empty, and the next one has no attach record. They are intact, so no acceptance ends that problem.
func (cc *chainCheck) hidden(st *position, key string, from, to fragment.LSN) bool {
	x, known := cc.meta.extents[st.attachment]
	l := cc.logs[st.log]
	if !known || l == nil || x.First != x.End || to <= cc.meta.floor(st.log, st.attachment) {
		return false
	}
	i := slices.IndexFunc(l.log.places, func(p *place) bool { return p.attachment > st.attachment })
	if i < 0 || l.log.places[i].attached != nil {
		return false
	}
	if cc.opts.Chain == 0 || cc.opts.Chain == cc.c.epoch {
		cc.r.problem(Problem{
			Kind: KindMismatch, Object: key, Log: st.log, Name: l.name, From: from, To: to, Repair: RepairRecover,
			Detail: "has these entries, but an earlier recovery has begun the log's next extent before them",
		})
	}
	return true
}

func (cc *chainCheck) mismatch(key, detail string) {
	cc.problem(Problem{Kind: KindMismatch, Object: key, Detail: detail})
}

func sorted(stays map[fragment.Attachment]*position) []fragment.Attachment {
	all := make([]fragment.Attachment, 0, len(stays))
	for a := range stays {
		all = append(all, a)
	}
	slices.Sort(all)
	return all
}
