package reindex

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"math"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// rebuildStates adds producers, streams and transactions to the ends in a draft. It takes those of each log from the
// first source that has them: the old index, the fragments, or another index that ends with the draft or after it.
// States merge, so those of a later index give the same when the fragments between are replayed on top of them.
func (r *rebuild) rebuildStates(ctx context.Context, d *draft) error {
	open := make([]*fragment.LogState, len(d.index.States))
	for i := range open {
		open[i] = &d.index.States[i]
	}
	if d.old.index != nil {
		known, err := r.producersIn(ctx, d.old)
		if err != nil {
			return err
		}
		open = slices.DeleteFunc(open, known.addTo)
	}
	if len(open) > 0 {
		if err := r.replay(ctx, d); err != nil {
			return err
		}
		open = takeStates(open, d.replayed, producers{index: d.replayed})
	}
	if len(open) == 0 {
		return nil
	}
	for x, err := range r.otherIndexes(ctx, d) {
		if err != nil {
			return err
		}
		if x.index == nil || r.mayLackProducers(x.index, x.root.StateParts()) {
			continue
		}
		known, err := r.producersIn(ctx, x)
		if err != nil {
			return err
		}
		if open = takeStates(open, x.index, known); len(open) == 0 {
			return nil
		}
	}
	return r.salvageStates(ctx, d, open)
}

// takeStates completes states from another index, which may be nil. It returns those that it could not.
func takeStates(open []*fragment.LogState, x *fragment.Index, known producers) []*fragment.LogState {
	if x == nil {
		return open
	}
	return slices.DeleteFunc(open, func(s *fragment.LogState) bool {
		other, found := x.State(s.Log)
		if !found || forgotten(other) || !known.addTo(s) {
			return false
		}
		s.Dropped = other.Dropped
		if other.End == s.End {
			s.Time = other.Time
			s.RecordTimes = other.RecordTimes
		}
		return true
	})
}

// salvageStates gives the states that nothing tells in full what is left of them.
func (r *rebuild) salvageStates(ctx context.Context, d *draft, open []*fragment.LogState) error {
	if d.replayed == nil && d.partial == nil && !d.index.Compacted {
		if err := r.replayPartly(ctx, d); err != nil {
			return err
		}
	}
	own, err := r.producersIn(ctx, d.old)
	if err != nil {
		return err
	}
	var before producers
	if base := r.base(); len(base) > 0 && !r.mayLackProducers(r.before, r.beforeParts) {
		x, err := r.readIndex(ctx, base[0])
		if err != nil {
			return err
		}
		if before, err = r.producersIn(ctx, x); err != nil {
			return err
		}
	}
	replayed := d.replayed
	if replayed == nil {
		replayed = d.partial
	}
	for _, s := range open {
		was, _ := r.before.State(s.Log)
		switch {
		case own.addTo(s): // only its end was lost, and with that the highest producer that it has forgotten
			forget(s)
			continue
		case replayed != nil:
			from, _ := replayed.State(s.Log)
			*s = indexstore.WithProducers(*s, from)
			s.Dropped = max(s.Dropped, from.Dropped)
			if from.End == s.End && !hasLostRow(replayed, s) {
				continue
			}
		case was.End == s.End && before.addTo(s): // it has had no entry since, but perhaps other changes
		case r.State.UsesTransactions(): // readers then look for each transaction's marker, and take one that has none as aborted
			s.Txns = &fragment.TxnState{Version: s.End, Floor: s.End}
		}
		forget(s)
		r.incomplete[s.Log] = true
	}
	return nil
}

func hasLostRow(x *fragment.Index, s *fragment.LogState) bool {
	return slices.ContainsFunc(x.Find(s.Log, s.Attachment), func(row fragment.Row) bool { return row.Lost })
}

// forget counts every producer that a state lacks as forgotten. Otherwise a retry would pass for a producer's first batch.
func forget(s *fragment.LogState) { s.Dropped = lastProducer(s.Attachment) }

// forgotten reports whether a rebuild has given up on a state, and the log has not been attached again since.
func forgotten(s fragment.LogState) bool { return s.Dropped == lastProducer(s.Attachment) }

func lastProducer(a fragment.Attachment) fragment.ProducerID {
	return fragment.ProducerID(uint64(a)<<32 | math.MaxUint32)
}

// mayLackProducers reports whether a compaction may have left the producers out of an index, because another
// compacted cut follows it.
func (r *rebuild) mayLackProducers(x *fragment.Index, stateParts []indexstore.Part) bool {
	if !x.Compacted || len(stateParts) > 0 {
		return false
	}
	hasProducers := slices.ContainsFunc(x.States, func(s fragment.LogState) bool {
		return len(s.Producers) > 0 || s.Stream != nil || s.Kafka != nil || s.Txns != nil
	})
	i, followed := slices.BinarySearchFunc(r.Cuts, x.To, func(c fragment.Cut, n uint64) int { return cmp.Compare(c.From, n) })
	return !hasProducers && followed && r.Cuts[i].Compacted()
}

// producers is what an index has left of the producers, streams and transactions of its logs.
type producers struct {
	index *fragment.Index // has them; nil if they are all lost
	parts []indexstore.Part
	lost  map[checked.PartID]bool
}

// addTo completes a log's end, and reports false if its state is lost.
func (p producers) addTo(s *fragment.LogState) bool {
	id, _, _ := indexstore.Find(p.parts, indexstore.Position{Log: s.Log})
	if p.index == nil || p.lost[id] {
		return false
	}
	of, _ := p.index.State(s.Log)
	*s = indexstore.WithProducers(*s, of)
	return true
}

// producersIn reads the state parts of an index.
func (r *rebuild) producersIn(ctx context.Context, x stored) (producers, error) {
	if x.root == nil {
		return producers{index: x.index}, nil
	}
	p := producers{index: &fragment.Index{}, parts: x.root.States, lost: make(map[checked.PartID]bool)}
	for _, part := range p.parts {
		data, err := indexstore.ReadPart(ctx, r.store, r.Chain.Epoch, part.ID)
		if errs.Damaged(err) {
			p.lost[part.ID] = true
			continue
		}
		if err != nil {
			return producers{}, err
		}
		blocks, err := indexstore.DecodePart(part.ID.Keys(r.Chain.Epoch)[0], data)
		if err != nil {
			return producers{}, err
		}
		for _, b := range blocks {
			p.index.States = append(p.index.States, b.States...)
		}
	}
	return p, nil
}

// otherIndexes yields the indexes that end with a draft but are not in use, and then those of the later cuts.
func (r *rebuild) otherIndexes(ctx context.Context, d *draft) iter.Seq2[stored, error] {
	return func(yield func(stored, error) bool) {
		for x, err := range r.unreferencedAt(ctx, d.index.To) {
			if !yield(x, err) {
				return
			}
		}
		for _, cut := range d.later {
			if !yield(r.readIndex(ctx, cut)) {
				return
			}
		}
	}
}

// unreferencedAt yields the indexes that end with an object, other than those of the request. They were replaced by a
// merge or a compaction, or never committed.
func (r *rebuild) unreferencedAt(ctx context.Context, to uint64) iter.Seq2[stored, error] {
	return func(yield func(stored, error) bool) {
		if err := r.listUnreferenced(ctx); err != nil {
			yield(stored{}, err)
			return
		}
		for _, key := range r.unreferenced[to] {
			x, err := r.openUnreferenced(ctx, key)
			found := stored{root: x.Root}
			if err == nil {
				found.index, err = x.ReadRows(ctx, r.store)
			}
			if !errs.Damaged(err) && !yield(found, err) {
				return
			}
		}
	}
}

func (r *rebuild) listUnreferenced(ctx context.Context) error {
	if r.unreferenced != nil {
		return nil
	}
	named := make(map[string]bool)
	for _, cut := range append(slices.Clip(r.Cuts), r.result.Seal) {
		for _, key := range cut.Index.Keys() {
			named[key] = true
		}
	}
	r.unreferenced = make(map[uint64][]string)
	for key, err := range r.store.List(ctx, fragment.IndexPrefix(r.Chain.Epoch), "") {
		if err != nil {
			return fmt.Errorf("list the indexes: %w", err)
		}
		if _, _, to, _, err := fragment.ParseIndexKey(key); err == nil && !named[key] {
			r.unreferenced[to] = append(r.unreferenced[to], key)
		}
	}
	for _, key := range r.listed.indexes {
		if named[key] {
			continue
		}
		x, err := r.openUnreferenced(ctx, key)
		if errs.Damaged(err) {
			continue
		}
		if err != nil {
			return err
		}
		_, to, _ := x.Range()
		r.unreferenced[to] = append(r.unreferenced[to], key)
	}
	return nil
}

// openUnreferenced reads an index whose checksum no metadata tell, and checks that it belongs under its key.
func (r *rebuild) openUnreferenced(ctx context.Context, key string) (indexstore.Index, error) {
	x, _, err := indexstore.OpenKey(ctx, r.store, checked.Parse(r.Chain.Cluster, key))
	return x, err
}
