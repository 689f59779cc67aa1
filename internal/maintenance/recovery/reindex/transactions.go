package reindex

import (
	"context"
	"sort"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
)

// A log may have gone on from a state that was made without a fragment. If a transaction began or ended in it, and no
// later fragment has told that, readers would take an aborted transaction as committed. Its batches then stay lost.

// addSpare takes those needed entries of an intact object that readers can be given.
func (r *rebuild) addSpare(ctx context.Context, p *spares, id fragment.ObjectID, x *segment.Scanned) error {
	logs := make(map[fragment.Attachment]fragment.LogID)
	undecided := make(map[fragment.Attachment]bool)
	states := fragment.Index{States: x.Directory.States}
	for _, s := range x.Directory.Slices {
		logs[s.Attachment] = s.Log
		state, _ := states.State(s.Log)
		if state.Txns == nil || !r.unseen(id, stay{s.Log, s.Attachment}, rangeOf(s.Row(id))) {
			continue
		}
		known, err := r.transactionsAtSeal(ctx, s.Log)
		if err != nil {
			return err
		}
		if known == nil || known.Version < state.Txns.Version {
			undecided[s.Attachment] = true
		}
	}
	if len(undecided) == 0 {
		p.add(id, x.Size, x.Directory.Slices, r.needs.of)
		return nil
	}
	return p.salvage(ctx, r.store, r.Chain.Epoch, id, logs, r.needs.of, func(b fragment.Batch) bool {
		return b.Txn() == 0 || !undecided[b.Attachment()]
	})
}

// unseen reports whether the states of the logs may have been made without the object that has some entries.
func (r *rebuild) unseen(id fragment.ObjectID, k stay, entries fsm.Range) bool {
	if !id.Job.IsZero() {
		return false
	}
	for _, lost := range r.indexes.lostRows[k] {
		if lost.From < entries.To && entries.From < lost.To {
			return true
		}
	}
	i := sort.Search(len(r.Cuts), func(i int) bool { return r.Cuts[i].To > id.N })
	return i == len(r.Cuts) || !r.Cuts[i].Compacted()
}

// transactionsAtSeal returns those from which a log goes on after the chain; nil if it has none, or they are lost.
func (r *rebuild) transactionsAtSeal(ctx context.Context, log fragment.LogID) (*fragment.TxnState, error) {
	if r.atSeal == nil {
		x, err := r.readIndex(ctx, r.result.Seal)
		if err != nil {
			return nil, err
		}
		known, err := r.producersIn(ctx, x)
		if err != nil {
			return nil, err
		}
		r.atSeal = &known
	}
	s := fragment.LogState{Log: log}
	r.atSeal.addTo(&s)
	return s.Txns, nil
}
