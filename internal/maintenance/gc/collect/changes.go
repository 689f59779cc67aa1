package collect

import (
	"context"
	"iter"
	"math"
	"slices"
	"sync"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// replacedMax bounds the replaced indexes of a chain that a sweep holds. With more, it lists the whole chain.
const replacedMax = 64

// chainMark is what a Collector remembers of a chain.
type chainMark struct {
	chainVersion
	compacted []cutMark
}

// chainVersion changes with every command that makes objects of a chain dead.
type chainVersion struct {
	state      fsm.ChainState
	retired    bool
	compaction fsm.Compaction
}

// cutMark is the fragment.IndexRef of a compacted cut, in less space.
type cutMark struct {
	job            fragment.Job
	size, checksum uint32
}

func versionOf(c *fsm.Chain) chainVersion { return chainVersion{c.State, c.Retired, c.Compaction} }

func markOf(c *fsm.Chain) chainMark {
	m := chainMark{chainVersion: versionOf(c)}
	for _, cut := range c.Cuts {
		if job, compacted := jobOf(cut); compacted {
			m.compacted = append(m.compacted, cutMark{job, uint32(cut.Index.Size), cut.Index.Checksum})
		}
	}
	return m
}

// jobOf returns the compaction that made a cut, if one did.
func jobOf(c fragment.Cut) (fragment.Job, bool) {
	_, id, err := fragment.ParsePackKey(c.Index.Key)
	return id.Job, err == nil
}

// Changes yields the objects of chains that SweepChanges would delete, as Garbage does.
func (c *Collector) Changes(ctx context.Context, store segment.Store, s *fsm.State) iter.Seq2[Object, error] {
	f := c.finder(store, s)
	if c.listsAll(s) {
		return f.garbage(ctx, f.searchFrom(&search{}, math.MaxInt))
	}
	return f.garbage(ctx, f.changes())
}

// changes is the plan for what has died since the collector's point.
func (f *finder) changes() plan {
	return func(ctx context.Context, yield func(listing) bool) {
		var changed []*fsm.Chain
		for c := range f.state.Chains() {
			if was, known := f.swept[c.Epoch]; !known || was.chainVersion != versionOf(c) {
				changed = append(changed, c)
				added, _ := f.cutsSince(c, was)
				f.upcoming = append(f.upcoming, added...)
			}
		}
		for some := range slices.Chunk(changed, chainsAtOnce) {
			if !yieldStarted(f.listingsOf(ctx, some), yield) {
				return
			}
		}
	}
}

// listingsOf returns the listings of changed chains, in their order.
func (f *finder) listingsOf(ctx context.Context, chains []*fsm.Chain) []listing {
	byChain := make([][]listing, len(chains))
	var wg sync.WaitGroup
	for i, c := range chains {
		if was, known := f.swept[c.Epoch]; known && !c.Retired {
			wg.Go(func() { byChain[i] = f.chainChanges(ctx, c, was) })
		} else {
			byChain[i] = f.wholeChain(ctx, c.Epoch)
		}
	}
	wg.Wait()
	return slices.Concat(byChain...)
}

// firstJob returns the first compaction that may have ended since a chain was marked, at a point.
func (m chainMark) firstJob(point checkpoint.ID) fragment.Job {
	if running := m.compaction.Job; !running.IsZero() {
		return running
	}
	return fragment.Job(point)
}

// cutsSince returns the compacted cuts that a chain has gained and lost since it was marked.
func (f *finder) cutsSince(c *fsm.Chain, was chainMark) (added []fragment.Cut, replaced []cutMark) {
	stays := make(map[fragment.Job]bool)
	for _, cut := range c.Cuts {
		switch job, compacted := jobOf(cut); {
		case !compacted:
		case job.Compare(was.firstJob(f.point)) >= 0:
			added = append(added, cut)
		default:
			stays[job] = true
		}
	}
	return added, slices.DeleteFunc(slices.Clone(was.compacted), func(m cutMark) bool { return stays[m.job] })
}

func (f *finder) wholeChain(ctx context.Context, e fragment.Epoch) []listing {
	return []listing{
		{f.store.List(ctx, fragment.ChainPrefix(e), ""), f.chainObject},
		{f.store.List(ctx, fragment.IndexPrefix(e), ""), f.index},
		{f.store.List(ctx, fragment.PackPrefix(e), ""), f.pack},
	}
}

// chainChanges returns the objects of a chain that may have died since it was marked: those in the ranges of
// its new compacted cuts, those of later jobs, those that the replaced cuts named, and those behind a new seal.
//
// Only the new cuts can need a pack among these. A later job's pack is younger than every other index. And
// a replaced cut's pack holds entries of that cut's range, which now lies inside a new cut.
func (f *finder) chainChanges(ctx context.Context, c *fsm.Chain, was chainMark) (all []listing) {
	e := c.Epoch
	added, replaced := f.cutsSince(c, was)
	if len(replaced) > replacedMax {
		return f.wholeChain(ctx, e)
	}
	packs, parts, err := f.namedBy(ctx, e, replaced)
	switch {
	case errs.Damaged(err): // an earlier sweep has deleted the index, but maybe not all that it named
		return f.wholeChain(ctx, e)
	case err != nil:
		return []listing{{keys: func(yield func(string, error) bool) { yield("", err) }}}
	}

	ranges := rangesOf(added)
	for _, r := range ranges {
		all = append(all, listing{f.between(ctx, fragment.ChainPrefix(e), fragment.ChainKey(e, r.From-1), fragment.ChainKey(e, r.To)), f.chainObject})
	}
	if c.State == fsm.ChainSealed && was.state != fsm.ChainSealed {
		all = append(all, listing{f.store.List(ctx, fragment.ChainPrefix(e), fragment.ChainKey(e, c.Seal.At)), f.chainObject})
	}
	indexes := fragment.IndexPrefix(e)
	all = append(all, listing{f.between(ctx, indexes, "", indexstore.PartsPrefix(e, 0)), f.index})
	for _, r := range ranges {
		all = append(all, listing{f.between(ctx, indexes, indexstore.PartsPrefix(e, r.From+1), indexstore.PartsPrefix(e, r.To+1)), f.index})
	}
	var inherited []string
	for id := range parts {
		if listed := slices.ContainsFunc(ranges, func(r fragment.Cut) bool { return r.From < id.To && id.To <= r.To }); !listed {
			keys := id.Keys(e)
			inherited = append(inherited, keys[:]...)
		}
	}
	slices.Sort(inherited)
	pack := func(ctx context.Context, key string) (Reason, error) {
		return f.packOf(ctx, key, func(*fsm.Chain) []fragment.Cut { return added })
	}
	return append(all,
		listing{given(inherited), f.index},
		listing{given(packs), pack},
		listing{f.store.List(ctx, fragment.PackPrefix(e), fragment.PackKey(e, was.firstJob(f.point), 0)), pack},
	)
}

// namedBy returns the keys of some compacted indexes and of their packs, and their parts.
func (f *finder) namedBy(ctx context.Context, e fragment.Epoch, cuts []cutMark) (packs []string, parts map[checked.PartID]bool, _ error) {
	parts = make(map[checked.PartID]bool)
	for _, m := range cuts {
		keys := fragment.CompactedIndexKeys(e, m.job)
		x, root, err := indexstore.ReadRows(ctx, f.store, fragment.IndexRef{Key: keys[0], Size: uint64(m.size), Checksum: m.checksum})
		if err != nil {
			return nil, nil, err
		}
		for _, o := range x.Objects {
			if !o.ID.Job.IsZero() {
				packs = append(packs, o.ID.Key(e))
			}
		}
		packs = append(packs, keys[:]...)
		for _, p := range root.Parts() {
			parts[p.ID] = true
		}
	}
	return packs, parts, nil
}

// rangesOf joins adjacent cuts.
func rangesOf(cuts []fragment.Cut) (ranges []fragment.Cut) {
	for _, c := range cuts {
		if n := len(ranges); n > 0 && ranges[n-1].To == c.From {
			ranges[n-1].To = c.To
		} else {
			ranges = append(ranges, fragment.Cut{From: c.From, To: c.To})
		}
	}
	return ranges
}

// between lists the keys below a prefix that lie between two others.
func (f *finder) between(ctx context.Context, prefix, after, before string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for key, err := range f.store.List(ctx, prefix, after) {
			if err == nil && key >= before || !yield(key, err) {
				return
			}
		}
	}
}

// given yields keys as a listing does.
func given(keys []string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for _, key := range keys {
			if !yield(key, nil) {
				return
			}
		}
	}
}
