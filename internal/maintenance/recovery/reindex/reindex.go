// Package reindex gives a chain new indexes at its end if its last index can be neither read nor rebuilt: see
// indexstore.ErrEndLost. It replaces the last compacted cut, and seals the chain from there.
//
// The entries stay where they are, because packs and fragments describe themselves. What only the lost objects
// had is given up: the producers, streams and transactions of logs, and the proof of where an idle log ends.
package reindex

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/storage/indexstore"
	"github.com/wpd-io/wpd/segment"
)

// Request describes a chain that has a compacted cut. It may be sealed already.
type Request struct {
	segment.SealRequest
	// Job names the new compacted index. No compaction may have it.
	Job fragment.Job
	// Reached is how far the metadata know each attachment on the chain to have come.
	Reached []fragment.End
	// Open are the attachments whose ends only this chain can tell.
	Open []segment.Stay
	// Transactions says that logs may have transactions.
	Transactions bool
}

// Result is the new end of a chain.
type Result struct {
	Cut  segment.Cut // compacted; it replaces all cuts from its beginning on
	Seal segment.Cut // from there to the seal
	// StatesLost are the logs whose state at the seal lacks what was before the end of Cut.
	StatesLost []fragment.LogID
}

// Run writes the indexes, and the seal if there is none. The caller commits the result. Errors: the store's.
func Run(ctx context.Context, store segment.Store, r Request) (Result, segment.Sealed, error) {
	r.Durable = max(r.Durable, r.Cuts[len(r.Cuts)-1].To-1)
	for !r.Cuts[len(r.Cuts)-1].Compacted() { // the sealer walks the fragments of the later cuts again
		r.Cuts = r.Cuts[:len(r.Cuts)-1]
	}
	x, lost, err := salvage(ctx, store, r)
	if err != nil {
		return Result{}, segment.Sealed{}, err
	}
	for i, s := range x.States {
		if lost(s.Log) {
			x.States[i] = withoutProducers(s, r.Transactions)
		}
	}
	cut, err := write(ctx, store, r, x)
	if err != nil {
		return Result{}, segment.Sealed{}, err
	}
	r.Cuts = []segment.Cut{cut}
	sealed, err := segment.Seal(ctx, store, r.SealRequest)
	if err != nil {
		return Result{}, segment.Sealed{}, err
	}
	result := Result{Cut: cut, Seal: segment.Cut{From: cut.To, To: sealed.At, Index: sealed.Index}}
	for _, s := range x.States {
		final, _ := sealed.Content.State(s.Log)
		attachedAgain := final.Attachment > s.Attachment // that record has the whole state
		if lost(s.Log) && !attachedAgain {
			result.StatesLost = append(result.StatesLost, s.Log)
		}
	}
	return result, sealed, nil
}

// salvage returns what is left of the index of the last cut, and tells which logs have lost their state.
func salvage(ctx context.Context, store segment.Store, r Request) (_ *fragment.Index, lost func(fragment.LogID) bool, _ error) {
	x, root, err := indexstore.ReadRows(ctx, store, indexstore.Ref(r.Cuts[len(r.Cuts)-1].Index))
	if errs.Damaged(err) {
		x, err = fromObjects(ctx, store, r)
		return x, func(fragment.LogID) bool { return true }, err
	}
	if err != nil {
		return nil, nil, err
	}
	lostParts := make(map[indexstore.PartID]bool)
	for _, p := range root.StateParts() {
		err := addStates(ctx, store, x, root.Epoch, p.ID)
		if errs.Damaged(err) {
			lostParts[p.ID] = true
		} else if err != nil {
			return nil, nil, err
		}
	}
	return x, func(log fragment.LogID) bool {
		id, _, found := indexstore.Find(root.StateParts(), indexstore.Position{Log: log})
		return found && lostParts[id]
	}, nil
}

// addStates completes the ends in x with what one state part has.
func addStates(ctx context.Context, store segment.Store, x *fragment.Index, e fragment.Epoch, id indexstore.PartID) error {
	data, err := indexstore.ReadPart(ctx, store, e, id)
	if err != nil {
		return err
	}
	blocks, err := indexstore.DecodePart(id.Keys(e)[0], data)
	if err != nil {
		return err
	}
	for _, b := range blocks {
		for _, s := range b.States {
			if i, found := slices.BinarySearchFunc(x.States, s.Log, compareLog); found {
				x.States[i] = indexstore.WithProducers(x.States[i], s)
			}
		}
	}
	return nil
}

// withoutProducers returns the state of a log of which only the end is known.
func withoutProducers(s fragment.LogState, transactions bool) fragment.LogState {
	s = indexstore.WithProducers(s, fragment.LogState{})
	// Every id that was given out counts as forgotten. Otherwise a retry would pass for a producer's first batch.
	s.Dropped = fragment.ProducerID(uint64(s.Attachment)<<32 | math.MaxUint32)
	if transactions { // readers then look for each transaction's marker, and take one that has none as aborted
		s.Txns = &fragment.TxnState{Version: s.End, Floor: s.End}
	}
	return s
}

// write stores x as the index of a compacted cut.
func write(ctx context.Context, store segment.Store, r Request, x *fragment.Index) (segment.Cut, error) {
	w := indexstore.Writer{Cluster: r.Chain.Cluster, Epoch: r.Chain.Epoch, Job: r.Job, Split: r.SplitIndex, Create: store.Create}
	_, o, err := w.Write(ctx, x, nil)
	if err != nil {
		return segment.Cut{}, err
	}
	keys := fragment.CompactedIndexKeys(r.Chain.Epoch, r.Job)
	for _, key := range keys {
		if err := store.Create(ctx, key, o.Parts...); err != nil {
			return segment.Cut{}, fmt.Errorf("create %s: %w", key, err)
		}
	}
	return segment.Cut{From: x.From, To: x.To, Index: refOf(keys[0], o)}, nil
}

func refOf(key string, o fragment.Object) segment.Ref {
	return segment.Ref{Key: key, Size: uint64(o.Size), Checksum: fragment.Checksum(o.Parts...)}
}
