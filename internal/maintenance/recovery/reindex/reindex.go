// Package reindex rebuilds the derived objects of a chain from its fragments and packs, which describe themselves.
// Derived objects are the indexes with their parts and twins, the opening and the seal.
//
// [Run] first checks all of them. If an index is lost, or the store has slices that no index uses, it then goes through
// the cuts in order, and gives each that needs it a new index:
//
//   - The rows come from the old index, or else from the directories of the objects. Entries whose object is lost
//     come from any other object that still has them.
//   - The ends of the logs come from the old index, or else from what follows the cut.
//   - The producers, streams and transactions come from any index or fragments that still tell them.
//
// Run deletes only damaged objects, and creates others only under free keys. So it can be interrupted and repeated.
package reindex

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

// Store is a bucket from which a damaged object can be deleted. Package overlay makes one of a store that must not change.
type Store interface {
	segment.Store
	// Delete removes an object. It is no error if there is none.
	Delete(ctx context.Context, key string) error
}

// Request describes a chain.
type Request struct {
	segment.SealRequest
	// Seal is the range from the last cut to the seal. If it is nil, Run seals the chain.
	Seal *fragment.Cut
	// State tells which entries the logs still need. All entries of an attachment that it does not know yet count
	// as needed. It must not change during Run.
	State *fsm.State
	// LastAttachments has the highest attachment of the logs that have moved on since State. It may be nil.
	LastAttachments map[fragment.LogID]fragment.Attachment
	// Incarnation names the new packs and compacted indexes. It must not have had a compaction. 0: the highest.
	Incarnation uint64
	// InMemory says that the result is only read, and never committed. The new indexes then point to garbage
	// where they can, in place of a copy of it.
	InMemory bool
	// Turn is held while rows are rebuilt, which bounds the memory of concurrent runs. It may be nil.
	Turn sync.Locker
}

// ForReading returns the request for a reader that runs on an overlay. The chain must not be retired. If it is not
// sealed, Run seals it in the overlay where the store's objects end.
func ForReading(s *fsm.State, c *fsm.Chain) Request {
	r := Request{Seal: chainmeta.Sealed(c), State: s, InMemory: true}
	r.Chain = chainmeta.Chain(s.Cluster().ID, c)
	r.Sealer = r.Chain
	r.Cuts = slices.Clone(c.Cuts)
	r.Durable = c.DurableHint
	r.Attached = chainmeta.Attachments(s, c.Epoch)
	return r
}

// Result is a sealed chain whose indexes are all intact. Cuts and Seal make a segment.View of it.
type Result struct {
	Cuts []fragment.Cut // all of them; those that needed no new index are as in the request
	Seal fragment.Cut   // from the last cut to the seal
	// Changed says that an index had to be rebuilt. Its key may be the old one.
	Changed bool
	// StatesLost are the logs whose state at the seal lacks something that only lost objects had.
	StatesLost []fragment.LogID
	// Damaged are the objects that were found damaged. No intact copy exists of the rows that are still in them.
	Damaged []fragment.ObjectID
}

// Run checks the derived objects of a chain, and replaces those that are lost or damaged. It reads every index, but
// entries only where a second object has them too, or where it copies them. The caller commits the result, for
// example with [Result.Commands]. If Run has sealed the chain, it also returns what the sealer found.
// Errors: *fragment.VersionError; the store's.
func Run(ctx context.Context, store Store, q Request) (Result, segment.Sealed, error) {
	r := &rebuild{Request: q, store: store, before: &fragment.Index{}, incomplete: make(map[fragment.LogID]bool)}
	r.Incarnation = cmp.Or(r.Incarnation, math.MaxUint64)
	r.needs = newNeeds(q.State)
	sealed, err := r.run(ctx)
	if err != nil {
		return Result{}, segment.Sealed{}, fmt.Errorf("check the indexes of chain %d: %w", uint64(q.Chain.Epoch), err)
	}
	if sealed.Content == nil && q.Seal == nil {
		sealed.Index = r.result.Seal.Index
		sealed.Content = r.before
	}
	return r.result, sealed, nil
}

// rebuild is the state of one Run.
type rebuild struct {
	Request
	store  Store
	needs  *needs
	result Result

	listed  Listing
	indexes *survey
	spares  *spares
	atSeal  *producers // see transactionsAtSeal
	jobs    uint64     // the highest Job.Index of Incarnation

	before       *fragment.Index   // of the last cut that is done; its states may lack the producers
	beforeParts  []indexstore.Part // its state parts
	incomplete   map[fragment.LogID]bool
	unreferenced map[uint64][]string // see unreferencedAt
}

// run has the steps of Run, in order. It returns what the sealer found, if it had to seal the chain.
func (r *rebuild) run(ctx context.Context) (sealed segment.Sealed, err error) {
	// 1. Seal the chain, unless the metadata have its seal.
	r.result.Cuts = r.Cuts
	if r.Seal != nil {
		r.result.Seal = *r.Seal
	} else if sealed, err = r.seal(ctx); err != nil {
		return sealed, err
	}
	all := append(slices.Clip(r.Cuts), r.result.Seal)

	// 2. List its objects, and replace a lost opening or seal.
	if r.listed, err = ListObjects(ctx, r.store, r.Chain.Epoch, r.result.Seal.To); err != nil {
		return sealed, err
	}
	if err := r.repairOpeningAndSeal(ctx); err != nil {
		return sealed, err
	}

	// 3. Read every index, and replace a lost copy of one by the other copy.
	if r.indexes, err = r.survey(ctx, all); err != nil {
		return sealed, err
	}

	// 4. Find needed entries in the objects that no intact index uses.
	if r.spares, err = r.findSpares(ctx); err != nil {
		return sealed, err
	}
	if !r.indexes.lost && len(r.spares.rows) == 0 {
		return sealed, nil
	}

	// 5. Give each cut that needs it a new index.
	if r.Turn != nil {
		r.Turn.Lock()
		defer r.Turn.Unlock()
	}
	r.jobs = r.listed.lastJob(r.Incarnation)
	if err := r.rebuildCuts(ctx, all); err != nil {
		return sealed, err
	}
	r.result.StatesLost = r.statesLost()
	return sealed, nil
}

// statesLost returns the logs whose state the rebuild gave up, unless a later attachment or index has brought it back.
func (r *rebuild) statesLost() (logs []fragment.LogID) {
	for _, log := range slices.Sorted(maps.Keys(r.incomplete)) {
		if s, _ := r.before.State(log); forgotten(s) {
			logs = append(logs, log)
		}
	}
	return logs
}

// rebuildCuts goes through the cuts and the seal's range, which is the last of todo.
func (r *rebuild) rebuildCuts(ctx context.Context, todo []fragment.Cut) error {
	seal := r.result.Seal
	r.result.Cuts = nil
	for {
		cut, later, err := r.rebuildFirst(ctx, todo)
		if err != nil {
			return fmt.Errorf("objects [%d, %d): %w", todo[0].From, todo[0].To, err)
		}
		if len(later) == 0 && cut.From == seal.From && !cut.Compacted() {
			r.result.Seal = cut
			return nil
		}
		r.result.Cuts = append(r.result.Cuts, cut)
		todo = later
		if len(todo) == 0 { // the seal's range has become a cut, as by a compaction
			seal.From = seal.To
			todo = []fragment.Cut{seal}
		}
	}
}

// MissingIndex returns a reference to an index that the bucket lacks. Run rebuilds such an index. So does package
// segment when it reads one, unless its cut is compacted.
func MissingIndex(key string) fragment.IndexRef { return fragment.IndexRef{Key: key, Size: 1} }

// noIndex returns the MissingIndex of the objects [from, to).
func (r *rebuild) noIndex(from, to uint64) fragment.IndexRef {
	return fragment.IndexRef(MissingIndex(fragment.IndexKey(r.Chain.Epoch, from, to, 0)))
}
