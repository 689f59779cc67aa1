package collected

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sort"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/reindex"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

// compactedChain is a chain whose cuts in the base lead to objects that are gone.
type compactedChain struct {
	cuts      []fragment.Cut
	lostIndex bool // so the stays may lack entries that were not dropped
	swept     bool // all that some later job has replaced is gone, which no loss of a few objects explains

	stays map[fragment.Attachment]*stay        // in the cuts up to the last compacted one
	last  map[fragment.LogID]fragment.LogState // the attachment and end of each log there
}

// examination finds the cuts of one chain.
type examination struct {
	Request
	epoch fragment.Epoch
	known *fsm.Chain // empty if the base lacks it

	fragments []segment.Run
	packs     map[fragment.ObjectID]bool // and compacted indexes, as number 0
	indexes   []plainIndex               // by start, the longest first

	complete     map[fragment.IndexRef]bool // of the known cuts that were looked at
	referenced   map[fragment.ObjectID]bool // the indexes of later jobs, and the objects that the newest of them keep
	unreferenced map[fragment.ObjectID]bool // objects of later jobs that no readable index accounts for
}

type plainIndex struct {
	key      string
	from, to uint64
}

// examine returns nil if the base leads to no object of the chain that a later job has replaced.
func (r Request) examine(ctx context.Context, e fragment.Epoch) (*compactedChain, error) {
	x := &examination{
		Request: r, epoch: e, known: &fsm.Chain{},
		packs: make(map[fragment.ObjectID]bool), complete: make(map[fragment.IndexRef]bool), unreferenced: make(map[fragment.ObjectID]bool),
	}
	if c, ok := r.Base.Chain(e); ok {
		x.known = c
	}
	if err := x.list(ctx); err != nil {
		return nil, err
	}
	newest, err := x.newestCompactions(ctx)
	if err != nil {
		return nil, err
	}
	found := &compactedChain{}
	taken, end, err := x.chooseCuts(ctx, newest, found)
	if err != nil {
		return nil, err
	}
	lostEnd, err := x.endOfLostCuts(ctx)
	if err != nil {
		return nil, err
	}
	end = max(end, lostEnd)
	if end == 0 {
		return nil, nil
	}
	if found.cuts, err = x.consecutive(ctx, taken, end); err != nil {
		return nil, err
	}
	if err := x.findStays(ctx, found); err != nil {
		return nil, err
	}
	return found, nil
}

// chooseCuts returns those of the newest compactions that must take the place of the base's cuts, in order, and where
// the last of them ends. It sets found.swept.
func (x *examination) chooseCuts(ctx context.Context, newest []fragment.Cut, found *compactedChain) (taken []fragment.Cut, end uint64, _ error) {
	for _, cut := range slices.Backward(newest) {
		intact, err := x.intact(ctx, cut.From, cut.To)
		if err != nil {
			return nil, 0, err
		}
		if !intact {
			end = max(end, cut.To)
			found.swept = found.swept || x.isSwept(cut)
		}
		// Cuts are consecutive, and the base has none beyond its last.
		leadsToTaken := end > 0 && cut.To > x.knownEnd()
		if !intact || leadsToTaken {
			taken = append(taken, cut)
		}
	}
	slices.Reverse(taken)
	return taken, end, nil
}

func (x *examination) list(ctx context.Context) error {
	for key, err := range x.Store.List(ctx, fragment.PackPrefix(x.epoch), "") {
		if err != nil {
			return err
		}
		if _, id, err := fragment.ParsePackKey(key); err == nil {
			x.packs[id] = true
		}
	}
	for key, err := range x.Store.List(ctx, fragment.IndexPrefix(x.epoch), "") {
		if err != nil {
			return err
		}
		if _, from, to, _, err := fragment.ParseIndexKey(key); err == nil {
			x.indexes = append(x.indexes, plainIndex{key, from, to})
		}
	}
	slices.SortFunc(x.indexes, func(a, b plainIndex) int { return cmp.Or(cmp.Compare(a.from, b.from), cmp.Compare(b.to, a.to)) })
	listed, err := segment.ListChain(ctx, x.Store, x.epoch, 0)
	x.fragments = listed.Runs
	return err
}

// newestCompactions returns the cuts of the later jobs that no newer job overlaps, in order. It sets x.referenced and x.unreferenced.
// A job that was never committed counts too: it has copied what its inputs had.
func (x *examination) newestCompactions(ctx context.Context) (newest []fragment.Cut, _ error) {
	x.referenced = make(map[fragment.ObjectID]bool)
	for _, id := range slices.Backward(slices.SortedFunc(maps.Keys(x.packs), fragment.ObjectID.Compare)) {
		if id.N != 0 || !x.isLater(x.epoch, id.Job) {
			continue
		}
		keys := fragment.CompactedIndexKeys(x.epoch, id.Job)
		cut, index, err := x.readCut(ctx, keys[:]...)
		if errs.Damaged(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		x.referenced[id] = true
		i := sort.Search(len(newest), func(i int) bool { return newest[i].To > cut.From })
		if i < len(newest) && newest[i].From < cut.To {
			continue
		}
		newest = slices.Insert(newest, i, cut)
		rows, err := index.ReadRows(ctx, x.Store)
		if errs.Damaged(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		for _, o := range rows.Objects {
			x.referenced[o.ID] = true
		}
	}
	for id := range x.packs {
		if x.isLater(x.epoch, id.Job) && !x.referenced[id] {
			x.unreferenced[id] = true
		}
	}
	return newest, nil
}

// readCut returns the cut of an index that has these copies.
func (x *examination) readCut(ctx context.Context, keys ...string) (_ fragment.Cut, index indexstore.Index, err error) {
	for _, key := range keys {
		var data []byte
		index, err = checked.Twice(func() (none indexstore.Index, err error) {
			if data, _, err = x.Store.ReadRange(ctx, key, 0, fragment.ObjectBytesMax); err != nil {
				return none, err
			}
			return indexstore.Decode(key, data)
		})
		if err == nil {
			from, to, _ := index.Range()
			return fragment.Cut{From: from, To: to, Index: fragment.IndexRef{Key: keys[0], Size: uint64(len(data)), Checksum: fragment.Checksum(data)}}, index, nil
		}
		if !errs.Damaged(err) {
			break
		}
	}
	return fragment.Cut{}, index, err
}

// knownEnd returns the fragment after the base's last cut.
func (x *examination) knownEnd() uint64 { return chainmeta.CutsEnd(x.known) }

// knownFrom returns the base's cuts that end after fragment n.
func (x *examination) knownFrom(n uint64) []fragment.Cut {
	return x.known.Cuts[chainmeta.CutAt(x.known, n):]
}

// intact reports whether the objects are all there that the base leads to for fragments [from, to).
func (x *examination) intact(ctx context.Context, from, to uint64) (bool, error) {
	for _, cut := range x.knownFrom(from) {
		if cut.From >= to {
			break
		}
		if complete, err := x.isComplete(ctx, cut); !complete {
			return false, err
		}
	}
	return covers(x.fragments, max(from, x.knownEnd()), to), nil
}

// isSwept reports whether the indexes of the base and the fragments that a later cut replaces are all gone.
func (x *examination) isSwept(later fragment.Cut) bool {
	for _, cut := range x.knownFrom(later.From) {
		if cut.From < later.To && x.hasIndex(cut) {
			return false
		}
	}
	for _, run := range x.fragments {
		for n := max(run.From, later.From); n < min(run.To, later.To); n++ {
			if !x.referenced[fragment.ObjectID{N: n}] {
				return false
			}
		}
	}
	return true
}

// hasIndex reports whether the index of a cut is listed.
func (x *examination) hasIndex(cut fragment.Cut) bool {
	if _, id, err := fragment.ParsePackKey(cut.Index.Key); err == nil {
		return x.packs[id]
	}
	return slices.ContainsFunc(x.indexesFrom(cut.From), func(i plainIndex) bool { return i.key == cut.Index.Key })
}

// isComplete reports whether the index and the objects of a cut are there.
func (x *examination) isComplete(ctx context.Context, cut fragment.Cut) (bool, error) {
	if !cut.Compacted() {
		return x.hasIndex(cut) && covers(x.fragments, cut.From, cut.To), nil
	}
	if complete, ok := x.complete[cut.Index]; ok {
		return complete, nil
	}
	rows, _, err := indexstore.ReadRows(ctx, x.Store, cut.Index)
	if err != nil && !errs.Damaged(err) {
		return false, err
	}
	x.complete[cut.Index] = err == nil && !slices.ContainsFunc(chainmeta.Objects(x.epoch, cut, rows), x.lacks)
	return x.complete[cut.Index], nil
}

// lacks reports whether a fragment or a pack is needed, and not listed.
func (x *examination) lacks(o chainmeta.Object) bool {
	listed := x.packs[o.ID] || o.ID.Job.IsZero() && covers(x.fragments, o.ID.N, o.ID.N+1)
	return !listed && !o.Optional
}

// indexesFrom returns the plain indexes that begin at a fragment.
func (x *examination) indexesFrom(n uint64) []plainIndex {
	first := sort.Search(len(x.indexes), func(i int) bool { return x.indexes[i].from >= n })
	end := sort.Search(len(x.indexes), func(i int) bool { return x.indexes[i].from > n })
	return x.indexes[first:end]
}

// endOfLostCuts returns how far a job whose index is lost may have reached: beyond the last fragment that is
// gone. It is 0 if no such job has left an object.
func (x *examination) endOfLostCuts(ctx context.Context) (uint64, error) {
	if len(x.unreferenced) == 0 {
		return 0, nil
	}
	var indexed uint64 // later fragments may have been in flight, and none was compacted
	for _, i := range x.indexes {
		indexed = max(indexed, i.to)
	}
	for _, run := range slices.Backward(x.fragments) {
		beyondIndexes := indexed > 0 && run.From > indexed
		if run.From <= 1 || beyondIndexes {
			continue
		}
		if intact, err := x.intact(ctx, run.From-1, run.From); !intact {
			return run.From, err
		}
	}
	return 0, nil
}

// consecutive returns the chain's cuts: the taken ones, what fills the rest up to end, and the base's later ones.
func (x *examination) consecutive(ctx context.Context, taken []fragment.Cut, end uint64) (cuts []fragment.Cut, _ error) {
	later := x.knownFrom(end)
	switch {
	case len(later) > 0 && later[0].From < end:
		end = later[0].To
		later = later[1:]
	case x.known.State == fsm.ChainSealed && end > x.knownEnd(): // the seal's index begins there
		end = max(end, x.known.Seal.At)
	}
	for next := uint64(1); next < end; next = cuts[len(cuts)-1].To {
		if len(taken) > 0 && taken[0].From == next {
			cuts = append(cuts, taken[0])
			taken = taken[1:]
			continue
		}
		limit := end
		if len(taken) > 0 {
			limit = taken[0].From
		}
		cut, err := x.filler(ctx, next, limit)
		if err != nil {
			return nil, err
		}
		cuts = append(cuts, cut)
	}
	return append(cuts, later...), nil
}

// filler returns a cut that begins at from and does not go beyond limit. If nothing describes those fragments, it
// is a compacted cut with an index that the bucket lacks.
func (x *examination) filler(ctx context.Context, from, limit uint64) (fragment.Cut, error) {
	if known := x.knownFrom(from); len(known) > 0 && known[0].From == from && known[0].To <= limit {
		if complete, err := x.isComplete(ctx, known[0]); complete || err != nil {
			return known[0], err
		}
	}
	for _, i := range x.indexesFrom(from) {
		if i.to == from || i.to > limit || !covers(x.fragments, from, i.to) {
			continue
		}
		if cut, _, err := x.readCut(ctx, i.key); !errs.Damaged(err) {
			return cut, err
		}
	}
	// The job is after all that have left a pack, because a rebuild uses no later one.
	var job fragment.Job
	for id := range x.packs {
		if id.Job.Compare(job) > 0 {
			job = id.Job
		}
	}
	job.Index += from
	return fragment.Cut{From: from, To: limit, Index: reindex.MissingIndex(fragment.CompactedIndexKeys(x.epoch, job)[0])}, nil
}

// covers reports whether the objects [from, to) are all listed.
func covers(runs []segment.Run, from, to uint64) bool {
	i := sort.Search(len(runs), func(i int) bool { return runs[i].To > from })
	return from >= to || i < len(runs) && runs[i].From <= from && to <= runs[i].To
}
