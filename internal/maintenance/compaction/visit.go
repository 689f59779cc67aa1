package compaction

import (
	"hash/maphash"
	"maps"
	"math"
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
	stays stayDigests
	// settled has the compacted cuts that needed no work, by the keys of their indexes.
	settled map[string]settled
}

// fingerprint changes whenever a chain may have new work.
type fingerprint struct {
	end, version uint64
	state        fsm.ChainState
	changed      uint64 // of the whole cluster: visit.stays tell whether it concerns this chain
}

// noted is a stay during a pass: its live entries, and its uses when the pass first saw it.
type noted struct {
	entries fsm.Range
	at      uint64 // see stayDigest; nowhere until a row is found
	uses    []fsm.Use
}

const nowhere = math.MaxUint64

// holds reports whether a pass would find nothing to do that the last one has left.
func (c *Compactor) holds(v *visit, now fingerprint, eager bool) bool {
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
	c.mu.Lock()
	defer c.mu.Unlock()
	c.followLogs()
	same := v.stays.unchanged(c.cfg.Meta, eager) // an operator may need entries destroyed, so that rests on no list of changes
	if same {
		v.seen = now
	}
	return same
}

// followLogs marks the stays of the logs that have changed since its last call, in all visits. The caller holds c.mu.
func (c *Compactor) followLogs() {
	var changed changedLogs
	changed, c.followed = changedSince(c.cfg.Meta, c.followed)
	if !changed.all && len(changed.ids) == 0 {
		return
	}
	for _, v := range c.chains {
		v.stays.suspect(changed)
	}
}

// resume takes over what the last visit knew, and finds the stays whose uses have changed since.
func (p *pass) resume(last *visit) {
	p.wasSettled = maps.Clone(last.settled)
	p.settled = make(map[string]settled)
	p.outlines = make(map[string]outline)
	p.changes = make(map[stayKey]change)
	p.noted = make(map[stayKey]noted)
	p.cfg.Meta.View(func(s *fsm.State) { _, _, p.began = fsm.ChangedLogs(s, fsm.Mark{}) })
	for i := range last.stays {
		p.cfg.Meta.View(func(s *fsm.State) { p.resumeBlock(s, &last.stays[i]) })
	}
}

func (p *pass) resumeBlock(s *fsm.State, b *stayBlock) {
	for _, d := range b.all() {
		n := noted{entries: d.entries, at: d.at, uses: s.Uses(d.log, d.attachment)}
		if sum := digest(n.uses, d.entries); sum != d.sum {
			p.changes[d.stayKey] = changeOf(d, n.uses, sum)
			n.at = nowhere
		}
		if fsm.Union(n.uses).Count(d.entries.From, d.entries.To) > 0 {
			p.noted[d.stayKey] = n
		}
	}
}

// note records the stays of an index that the pass has read.
func (p *pass) note(o openedCut) {
	for i, l := range o.index.Logs {
		k := stayKey{l.Log, l.Attachment}
		n, known := p.noted[k]
		// The cuts that are not compacted are read first, out of order, so they end no change.
		c, changed := p.changes[k]
		changeEnds := changed && o.cut.Compacted() && len(l.Rows) > 0 && l.Rows[len(l.Rows)-1].End() >= c.until
		if changeEnds {
			delete(p.changes, k)
		}
		if rows := o.needs[i].liveRows(l.Rows); len(rows) > 0 {
			live := fsm.Range{From: rows[0].First, To: rows[len(rows)-1].End()}
			if !known {
				n = noted{entries: live, at: nowhere, uses: o.needs[i].uses}
			}
			n.entries = fsm.Range{From: min(n.entries.From, live.From), To: max(n.entries.To, live.To)}
		} else if !known || !changeEnds {
			continue
		}
		n.at = min(n.at, o.cut.From)
		p.noted[k] = n
	}
}

// remember stores the visit of a pass that has covered the chain. The caller holds p.mu.
func (p *pass) remember(seen fingerprint) {
	v := &visit{seen: seen, eager: p.eager, due: p.due, futile: p.futile, settled: p.settled, stays: digestsOf(p.noted)}
	p.followLogs() // before v counts, which needs only the changes during the pass
	changed, _ := changedSince(p.cfg.Meta, p.began)
	v.stays.suspect(changed)
	p.chains[p.epoch] = v
}

var digestSeed = maphash.MakeSeed()

// digest covers which of the entries each log needs, and all that expiresSoon asks of that log.
func digest(uses []fsm.Use, entries fsm.Range) (sum usesSum) {
	now := fragment.Micros(time.Now().UnixMicro())
	for _, u := range uses {
		from := max(u.From, entries.From)
		x := struct {
			log      fragment.LogID
			to       fragment.LSN
			age      fragment.Micros
			shrinks  bool
			heldFrom fragment.LSN
		}{
			u.Log.ID, min(u.To, entries.To),
			u.Log.Config.RetentionAge, u.Log.Config.RetentionBytes > 0 && u.Log.Expired > now-soon, entries.To,
		}
		if h, held := u.Log.TrimLimit(); held && (x.age > 0 || x.shrinks) {
			x.heldFrom = min(h.From, entries.To)
		}
		if from < x.to {
			sum.starts += uint64(from) // each only grows
			sum.rest += uint32(maphash.Comparable(digestSeed, x))
		}
	}
	return sum
}
