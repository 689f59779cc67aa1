package compact

import (
	"hash/maphash"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// visit is what a Compactor remembers of its last pass over a chain, so that a chain without
// new work costs no request.
type visit struct {
	seen  fingerprint
	eager bool
	due   time.Time // when there is work even if nothing changes; zero: never
	// futile has the objects that were read and then kept, because they are damaged or
	// fuller than estimated. They are read again once their live bytes change.
	futile map[fragment.ObjectID]uint64
	// stays are those with live rows. The others stay dead.
	stays []stayDigest
}

// fingerprint changes whenever a chain may have new work.
type fingerprint struct {
	end, version uint64
	state        fsm.ChainState
	changed      uint64 // of the whole cluster: visit.stays tell whether it concerns this chain
}

// stayDigest sums up what the policy knew of the logs that need a stay's entries.
type stayDigest struct {
	stayKey
	entries fsm.Range
	sum     uint64
}

// noted is a stay during a pass: its live entries, and its uses when the pass first saw it.
type noted struct {
	entries fsm.Range
	uses    []fsm.Use
}

// holds reports whether a pass would find nothing to do that the last one has left.
func (v *visit) holds(meta Meta, now fingerprint, eager bool) bool {
	was := v.seen
	was.changed = now.changed
	switch {
	case was != now, !v.due.IsZero() && !time.Now().Before(v.due):
		return false
	case eager && (!v.eager || len(v.futile) > 0): // a damaged object may have been restored
		return false
	case !eager && v.seen == now:
		return true
	}
	same := true
	meta.View(func(s *fsm.State) {
		for _, d := range v.stays {
			if same = digest(s.Uses(d.log, d.attachment), d.entries) == d.sum; !same {
				return
			}
		}
	})
	if same {
		v.seen = now
	}
	return same
}

// note records the stays of an index that the pass has read.
func (p *pass) note(x *fragment.Index, needs []need) {
	for i, l := range x.Logs {
		rows := needs[i].liveRows(l.Rows)
		if len(rows) == 0 {
			continue
		}
		k, from, to := stayKey{l.Log, l.Attachment}, rows[0].First, rows[len(rows)-1].End()
		n, ok := p.noted[k]
		if !ok {
			n = noted{fsm.Range{From: from, To: to}, needs[i].uses}
		}
		n.entries = fsm.Range{From: min(n.entries.From, from), To: max(n.entries.To, to)}
		p.noted[k] = n
	}
}

// visit returns what is to be remembered of a pass that has covered the chain.
func (p *pass) visit(seen fingerprint) *visit {
	v := &visit{seen: seen, eager: p.eager, due: p.due, futile: p.futile, stays: make([]stayDigest, 0, len(p.noted))}
	for k, n := range p.noted {
		v.stays = append(v.stays, stayDigest{k, n.entries, digest(n.uses, n.entries)})
	}
	return v
}

var digestSeed = maphash.MakeSeed()

// digest covers which of the entries each log needs, and all that expiresSoon asks of that log.
func digest(uses []fsm.Use, entries fsm.Range) (sum uint64) {
	now := fragment.Micros(time.Now().UnixMicro())
	for _, u := range uses {
		x := struct {
			log      fragment.LogID
			needs    fsm.Range
			age      fragment.Micros
			shrinks  bool
			heldFrom fragment.LSN
		}{
			u.Log.ID, fsm.Range{From: max(u.From, entries.From), To: min(u.To, entries.To)},
			u.Log.Config.RetentionAge, u.Log.Config.RetentionBytes > 0 && u.Log.Expired > now-soon, entries.To,
		}
		if h, held := u.Log.LowestHold(); held && (x.age > 0 || x.shrinks) {
			x.heldFrom = min(h.From, entries.To)
		}
		if x.needs.From < x.needs.To {
			sum += maphash.Comparable(digestSeed, x)
		}
	}
	return sum
}
