package offline

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/visibility"
)

// forkOf returns what the metadata, or else a log's first attach record, say of its fork and its base.
func forkOf(m *fsm.Log, places []*place) (*fragment.Fork, *fragment.Base) {
	if m != nil {
		return m.Fork, m.Base
	}
	for _, p := range places {
		if p.attached != nil && p.attached.Fork != nil {
			return p.attached.Fork, cmp.Or(p.attached.Cleaning, &fragment.Cleaning{}).Base
		}
	}
	return nil, nil
}

// completeForks gives the forks that are newer than the metadata the extents that their attach records leave out.
func (b *Bucket) completeForks(logs []*Log) {
	var known visibility.Predecessors
	for _, l := range logs {
		if !visibility.LacksExtents(l.Fork, l.uncleaned()) {
			continue
		}
		if known == nil {
			known = b.predecessors(logs)
		}
		l.Fork, _ = known.Complete(l.Fork, l.uncleaned()) // a read reports what is lost
	}
}

func (b *Bucket) predecessors(logs []*Log) visibility.Predecessors {
	known := make(visibility.Predecessors)
	for _, l := range b.meta.trashed {
		known.Add(visibility.Extents(l, 0))
	}
	for _, l := range logs {
		extents := slices.Clone(l.Fork.From(0))
		for _, x := range l.Extents {
			extents = append(extents, fragment.SharedExtent{Log: l.ID, Epoch: x.Chain, Attachment: x.Attachment, First: x.From, Key: l.Key})
		}
		known.Add(extents)
	}
	return known
}

// share finds the places of a fork's shared extents. found includes the places of deleted logs.
func (b *Bucket) share(l *Log, found map[fragment.Attachment]*place) {
	for _, x := range l.Fork.From(l.uncleaned()) {
		p := place{position: &position{log: x.Log, attachment: x.Attachment, next: x.First}, chain: &chain{epoch: x.Epoch}}
		if there := found[x.Attachment]; there != nil && there.log == x.Log {
			p = *there
		} else if i, ok := slices.BinarySearchFunc(b.chains, x.Epoch, func(c *chain, e fragment.Epoch) int { return cmp.Compare(c.epoch, e) }); ok {
			p.chain = b.chains[i]
		}
		p.first = x.First
		l.shared = append(l.shared, sharedPlace{&p, x.End, x.Key})
	}
}

// overtakenTries is how often a bucket is surveyed again because of a new fork.
const overtakenTries = 2

// overtaken reports whether a fork that is newer than the metadata shares more than the survey
// found. Either that is lost, or it was appended after the source's chain was listed.
func (b *Bucket) overtaken() bool {
	return slices.ContainsFunc(b.logs, func(l *Log) bool {
		if l.Metadata != nil {
			return false
		}
		if l.Base != nil {
			if stored := b.logByID(l.Base.ID()); stored == nil || stored.End < l.Base.Tail {
				return true
			}
		}
		return slices.ContainsFunc(l.shared, func(p sharedPlace) bool { return !p.chain.sealed && p.endsShort() })
	})
}

// endsShort reports whether the chain ends before the fork's entries do. A place that no object mentions may lie in
// compacted cuts, and is checked with them.
func (p sharedPlace) endsShort() bool { return p.next < p.end && (p.last > 0 || p.chain.start == 0) }

// sharedPlace is another log's place that holds a fork's entries before end.
type sharedPlace struct {
	*place
	end fragment.LSN
	key fragment.KeyID
}

// sharedEnds checks that the chains reach the ends of a fork's shared extents. Nothing else
// shows that the newest objects of a deleted source are missing.
func (v *verifier) sharedEnds(l *Log) {
	for _, p := range l.shared {
		if p.endsShort() {
			v.lost(Problem{
				Kind: KindMissing, Object: fragment.ChainPrefix(p.chain.epoch), Log: l.ID, Name: l.Name, From: max(p.next, l.uncleaned()), To: p.end,
				Attachment: p.attachment, StoredBy: p.log, Repair: RepairAccept,
				Detail: fmt.Sprintf("does not hold these entries, which the log shares with log %d", p.log),
			})
		}
	}
}

// lostToForks reports a loss for each fork that needs some of the entries [from, p.To).
func (cc *chainCheck) lostToForks(st *position, from fragment.LSN, p Problem, at []*loss) {
	for _, u := range cc.meta.forks[st.attachment] {
		if u.Count(from, p.To) > 0 {
			own := p
			own.Log, own.Name, own.From, own.To = u.Log.ID, u.Log.Name, max(from, u.From), min(p.To, u.To)
			cc.verifier.lost(own, at...)
		}
	}
}

// needed returns what a log and its forks need of what it stored under an attachment.
func (m *metadata) needed(log fragment.LogID, a fragment.Attachment) fsm.Ranges {
	own := fsm.Use{Range: fsm.Range{From: m.floor(log, a), To: fsm.NoEnd}}
	return fsm.Union(append([]fsm.Use{own}, m.forks[a]...))
}
