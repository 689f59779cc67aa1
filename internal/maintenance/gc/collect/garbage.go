// Package collect finds and deletes the objects that a state of the metadata shows to be dead.
//
// What is dead in one state is dead in every later one, so a collector may be slow, may be
// repeated, and may run beside others. It finds objects by listing the ranges that have changed
// and, slowly, the whole bucket, where a paused writer may have created some again. Openings, gaps, seals and fences are never
// deleted: they are what stops such a writer. Chains that the state does not know are not touched.
package collect

import (
	"context"
	"fmt"
	"iter"
	"math"
	"path"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

// Reason says why an object is dead.
type Reason string

// The reasons.
const (
	Compacted     Reason = "compacted"      // its live entries were copied, or it had none
	Orphan        Reason = "orphan"         // it lies beyond its chain's seal
	Retired       Reason = "retired chain"  // no log has an extent on its chain
	Unreferenced  Reason = "unreferenced"   // an index or a pack that was replaced, or never committed
	OldCheckpoint Reason = "old checkpoint" // it is older than the state
	OldRecord     Reason = "old metadata"   // a stateless node's record of commands that the state has
)

// Object is a dead object. It may still turn out to be a gap or a fence: see [Inspect].
type Object struct {
	Key    string
	Reason Reason
}

// IndexError means that the objects of a compacted cut cannot be judged, because its index
// is lost or cannot be read. They are left alone, and the listing goes on.
type IndexError struct{ Err error }

func (e *IndexError) Error() string { return e.Err.Error() }
func (e *IndexError) Unwrap() error { return e.Err }

// unreadIndexesMax is after how many failed reads of indexes in a row the store counts as down.
const unreadIndexesMax = 8

// Garbage yields the objects that are dead in s, which nothing else may use meanwhile. It
// changes nothing. After an *IndexError it goes on; any other error ends it.
func Garbage(ctx context.Context, store segment.Store, s *fsm.State) iter.Seq2[Object, error] {
	f := new(Collector).finder(store, s)
	return f.garbage(ctx, f.searchFrom(&search{}, math.MaxInt), f.checkpoints(), f.recordsAfter(checkpoint.ID{}))
}

// finder judges keys in the order of a listing. Each of its judges returns "" for an object
// that stays, which includes every key that it cannot parse.
type finder struct {
	*Collector
	store segment.Store
	state *fsm.State
	check *check // nil: every dead object may go

	read   map[fragment.IndexRef]bool // the indexes in the cache that this finder has read itself
	unread int                        // failed reads of indexes since the last that worked

	loaded scope     // what kept is about
	kept   objectSet // nil: an index is lost, so all is kept
	fresh  bool      // kept comes from indexes that this finder has read

	parts chainParts
	lost  lostRows

	upcoming []fragment.Cut // cuts whose indexes the plans are going to need: see readUpcoming
}

func (c *Collector) finder(store segment.Store, s *fsm.State) *finder {
	return &finder{Collector: c, store: store, state: s, read: make(map[fragment.IndexRef]bool)}
}

// listing is some keys, and the judge of those.
type listing struct {
	keys  iter.Seq2[string, error]
	judge func(ctx context.Context, key string) (Reason, error)
}

// plan yields listings. Each is used up before the next is made.
type plan func(ctx context.Context, yield func(listing) bool)

// checkpoints is the plan for the old checkpoints.
func (f *finder) checkpoints() plan {
	return func(ctx context.Context, yield func(listing) bool) {
		for _, prefix := range []string{checkpoint.InterimPrefix, checkpoint.Prefix, checkpoint.PartsPrefix} {
			if !yield(listing{f.store.List(ctx, prefix, ""), f.checkpoint}) {
				return
			}
		}
	}
}

// searchFrom is the plan for all chains. It moves s on, and stops between two chains after most keys.
func (f *finder) searchFrom(s *search, most int) plan {
	return func(ctx context.Context, yield func(listing) bool) {
		if s.after == "" {
			for c := range f.state.Chains() {
				f.upcoming = append(f.upcoming, c.Cuts...)
			}
		}
		listed, stopped := 0, false
		keys := func(prefix string) iter.Seq2[string, error] {
			return func(yield func(string, error) bool) {
				after := ""
				if strings.HasPrefix(s.after, prefix) {
					after = s.after
				}
				for key, err := range f.store.List(ctx, prefix, after) {
					if err == nil && listed >= most && path.Dir(key) != path.Dir(s.after) {
						stopped = true
						return
					}
					listed++
					s.after = key
					s.kept++
					if !yield(key, err) {
						return
					}
				}
			}
		}
		for _, dir := range []struct { // in the order of their keys
			prefix string
			judge  func(context.Context, string) (Reason, error)
		}{{fragment.ChainsPrefix(), f.chainObject}, {"index/", f.index}, {fragment.PacksPrefix(), f.pack}} {
			if done := s.after > dir.prefix && !strings.HasPrefix(s.after, dir.prefix); done {
				continue
			}
			judge := func(ctx context.Context, key string) (Reason, error) {
				why, err := dir.judge(ctx, key)
				if why != "" {
					s.kept--
				}
				return why, err
			}
			if !yield(listing{keys(dir.prefix), judge}) || stopped {
				return
			}
		}
		s.after = ""
	}
}

func (f *finder) garbage(ctx context.Context, plans ...plan) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		goOn := true
		for _, p := range plans {
			p(ctx, func(l listing) bool {
				goOn = f.judgeAll(ctx, l, yield)
				return goOn
			})
			if !goOn {
				return
			}
		}
	}
}

// judgeAll yields the dead objects of a listing, and reports whether the next may follow.
func (f *finder) judgeAll(ctx context.Context, l listing, yield func(Object, error) bool) bool {
	for key, err := range l.keys {
		var why Reason
		if err == nil && !f.permanent.has(key) {
			why, err = l.judge(ctx, key)
		}
		if err == nil && why == "" {
			continue
		}
		if !yield(Object{Key: key, Reason: why}, err) || err != nil && !errs.Has[*IndexError](err) {
			return false
		}
	}
	return true
}

// objectSet is a bitmap. The objects of a cut have runs of numbers, so each takes about a byte or less.
type objectSet map[fragment.ObjectID]uint64

func (s objectSet) add(id fragment.ObjectID) {
	s[fragment.ObjectID{Job: id.Job, N: id.N / 64}] |= 1 << (id.N % 64)
}

func (s objectSet) has(id fragment.ObjectID) bool {
	return s[fragment.ObjectID{Job: id.Job, N: id.N / 64}]&(1<<(id.N%64)) != 0
}

// scope is the fragments of the cut that begins at from or, if from is 0, the packs of a chain.
type scope struct {
	epoch fragment.Epoch
	from  uint64
}

func (f *finder) chainObject(ctx context.Context, key string) (Reason, error) {
	e, n, err := fragment.ParseChainKey(key)
	c, known := f.state.Chain(e)
	switch {
	case err != nil || !known || n == 0 || n == c.Seal.At:
		return "", nil
	case c.State == fsm.ChainSealed && n > c.Seal.At:
		return Orphan, nil
	case c.Retired:
		return Retired, nil
	}
	i := chainmeta.CutAt(c, n)
	if i == len(c.Cuts) || !c.Cuts[i].Compacted() {
		return "", nil
	}
	if kept, err := f.keeps(ctx, scope{e, c.Cuts[i].From}, c.Cuts[i:i+1], fragment.ObjectID{N: n}); kept {
		return "", err
	}
	if kept, err := f.fillsLostRow(ctx, e, c.Cuts[i], n); kept {
		return "", err
	}
	return Compacted, nil
}

// index judges the index of a cut, a merge or a seal. One that the metadata do not name may
// yet be committed, unless its range is compacted.
func (f *finder) index(ctx context.Context, key string) (Reason, error) {
	if e, id, ok := checked.ParsePartKey(key); ok {
		return f.part(ctx, e, id)
	}
	e, from, to, _, err := fragment.ParseIndexKey(key)
	c, known := f.state.Chain(e)
	switch {
	case err != nil || !known || key == c.Seal.Index.Key:
		return "", nil
	case c.Retired:
		return Retired, nil
	}
	if from == to && to == c.Seal.At { // a recovery may have replaced the seal's index by this one
		return "", nil
	}
	first := min(from, to-1) // a seal's index may have an empty range, and goes with the cut before it
	for i := chainmeta.CutAt(c, first); i < len(c.Cuts) && c.Cuts[i].Compacted(); i++ {
		if c.Cuts[i].To >= to {
			return Unreferenced, nil
		}
	}
	return "", nil
}

// pack judges a pack or a compacted index. Only a job that has ended leaves garbage.
func (f *finder) pack(ctx context.Context, key string) (Reason, error) {
	return f.packOf(ctx, key, func(c *fsm.Chain) []fragment.Cut { return c.Cuts })
}

// packOf is pack, if only some cuts of a chain can need the object.
func (f *finder) packOf(ctx context.Context, key string, cuts func(*fsm.Chain) []fragment.Cut) (Reason, error) {
	e, id, err := fragment.ParsePackKey(key)
	c, known := f.state.Chain(e)
	switch {
	case err != nil || !known || f.unfinished(c, id.Job):
		return "", nil
	case c.Retired:
		return Retired, nil
	}
	if kept, err := f.keeps(ctx, scope{epoch: e}, cuts(c), id); kept {
		return "", err
	}
	return Unreferenced, nil
}

func (f *finder) checkpoint(_ context.Context, key string) (Reason, error) {
	if id, ok := checkpoint.ParseKey(key); ok && id.Compare(checkpoint.Of(f.state)) < 0 {
		return OldCheckpoint, nil
	}
	return "", nil
}

// keeps reports whether one of the cuts needs an object. It is true with every error, and an
// error is returned only once per scope.
func (f *finder) keeps(ctx context.Context, s scope, cuts []fragment.Cut, id fragment.ObjectID) (bool, error) {
	// What an earlier sweep has read may keep an object, but not condemn it: if the index was
	// lost since then, the objects that it replaced are all that is left.
	if f.loaded != s {
		f.loaded = s
		if err := f.load(ctx, cuts, false); err != nil {
			return true, err
		}
	}
	if f.kept != nil && !f.kept.has(id) && !f.fresh {
		if err := f.load(ctx, cuts, true); err != nil {
			return true, err
		}
	}
	return f.kept == nil || f.kept.has(id), nil
}

// load sets kept. With fresh, it does not rely on what earlier sweeps have read.
func (f *finder) load(ctx context.Context, cuts []fragment.Cut, fresh bool) error {
	kept := make(objectSet)
	f.kept, f.fresh = nil, true
	for _, c := range cuts {
		if !c.Compacted() {
			continue // it has no packs
		}
		if _, cached := f.cache.needed[c.Index]; !cached {
			f.readUpcoming(ctx)
		}
		ids, cached := f.cache.needed[c.Index]
		if cached && (!fresh || f.read[c.Index]) {
			f.fresh = f.fresh && f.read[c.Index]
		} else {
			var err error
			if ids, err = f.readIndex(ctx, c); err != nil {
				return err
			}
		}
		for _, id := range ids {
			kept.add(id)
		}
	}
	f.kept = kept
	return nil
}

// readIndex returns the objects that a compacted cut needs.
func (f *finder) readIndex(ctx context.Context, c fragment.Cut) ([]fragment.ObjectID, error) {
	e, index, err := fragment.ParsePackKey(c.Index.Key)
	if err != nil {
		return nil, err
	}
	x, root, err := indexstore.ReadRows(ctx, f.store, c.Index)
	if err != nil {
		return nil, f.unreadIndex(ctx, err, fmt.Sprintf("objects [%d, %d) of chain %d", c.From, c.To, uint64(e)))
	}
	return f.noteIndex(c, index, x, root), nil
}

// noteIndex returns the objects that a compacted cut needs, and offers them to the cache. index is that of the cut.
func (f *finder) noteIndex(c fragment.Cut, index fragment.ObjectID, x *fragment.Index, root *indexstore.Root) []fragment.ObjectID {
	f.noteRoot(c.Index, root)
	ids := append(make([]fragment.ObjectID, 0, 1+len(x.Objects)), index)
	for _, o := range x.Objects {
		ids = append(ids, o.ID)
	}
	// A fragment that was damaged when it was sealed stays, so that an operator can salvage it.
	for _, l := range x.Logs {
		for _, r := range l.Rows {
			if r.Lost {
				ids = append(ids, r.Object(), hasLostRows)
			}
		}
	}
	f.cache.putNeeded(c.Index, ids)
	if _, cached := f.cache.needed[c.Index]; cached {
		f.read[c.Index] = true
	}
	return ids
}

// unreadIndex returns an *IndexError about some objects, or err itself once the store seems to be down.
func (f *finder) unreadIndex(ctx context.Context, err error, objects string) error {
	if !errs.Damaged(err) {
		if f.unread++; f.unread >= unreadIndexesMax || ctx.Err() != nil {
			return err
		}
	}
	if errs.Damaged(err) {
		err = fmt.Errorf("%w; wpd verify says what to do", err)
	}
	return &IndexError{fmt.Errorf("%s are not collected: %w", objects, err)}
}
