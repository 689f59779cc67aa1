package compaction

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// Fate is what an eager compaction would do with an object. All but Kept end in its deletion.
type Fate string

// The fates.
const (
	Kept         Fate = ""
	Dropped      Fate = "no live entries"
	CopiedSmall  Fate = "small: rewritten"
	CopiedSparse Fate = "partly dead: rewritten"
	Replaced     Fate = "replaced index"
)

// Forecast is a fragment, a pack or an index, with its fate. Under chains/, a dropped object
// may turn out to be a gap, which stays.
type Forecast struct {
	Key   string
	Fate  Fate
	Bytes uint64 // of an index that a cut names, or of all slices of a fragment or a pack
	Live  uint64 // the estimated part of Bytes that logs still need
	// Slices are those that an index still has rows of, live or dead.
	Slices []Slice
}

// Slice is one row of an object.
type Slice struct {
	Log  fragment.LogID
	Row  fragment.Row
	Live uint64 // estimated bytes
	// Trashed is set with Survey.TrashApart. Live does not include it.
	Trashed []Trashed
}

// Survey forecasts an eager compaction, and changes nothing. It reads indexes, and the
// directories of fragments that are in no cut yet. It holds one run in memory at a time.
type Survey struct {
	Store segment.Store
	// State is a private copy of the metadata.
	State *fsm.State
	// Applied is the raft index at which State was copied. Later fragments may belong to
	// logs that it does not know, so they are left out.
	Applied uint64
	// Uncut has the directories that earlier surveys have read; it may be nil.
	Uncut *Uncut
	// TrashApart forecasts as if the trash were empty, and says in each Slice what the trash keeps of it.
	TrashApart bool
	// Merges forecasts the merges of packs too. They free no space, and their packs are visited without Slices.
	Merges bool
	// Visit gets every object once. Its error ends the survey.
	Visit func(Forecast) error
	// Damaged is told of each index or fragment that cannot be read. The survey goes on.
	Damaged func(error)
}

// Chain surveys one chain.
func (s *Survey) Chain(ctx context.Context, chain *fsm.Chain) error {
	if chain.Retired {
		return nil
	}
	c := &chainSurvey{Survey: s, chain: chain, id: segment.Chain{Cluster: s.State.Cluster().ID, Epoch: chain.Epoch, Window: uint64(chain.Window)}}
	c.parts = make(map[checked.PartID]partFate)
	cuts := chain.Cuts // a whole cycle has the writer cut again, so the last cut counts too
	if chain.State == fsm.ChainSealed {
		cuts = chain.Compactable()
		// The seal's index stays, whatever becomes of its rows.
		if err := s.Visit(Forecast{Key: chain.Seal.Index.Key, Bytes: chain.Seal.Index.Size}); err != nil {
			return err
		}
		if err := c.noteSeal(ctx); err != nil {
			return err
		}
	}
	c.cuts = cuts
	// The order is that of Compactor.Chain: the results of new cuts decide about older ones.
	if chain.State != fsm.ChainSealed {
		if err := c.uncut(ctx); err != nil {
			return err
		}
	}
	if err := c.round(ctx, false); err != nil {
		return err
	}
	if err := c.round(ctx, true); err != nil {
		return err
	}
	if err := c.visitMerges(); err != nil {
		return err
	}
	if err := c.visitParts(); err != nil || len(c.fresh) == 0 {
		return err
	}
	return c.unnamedIndexes(ctx)
}

type chainSurvey struct {
	*Survey
	chain *fsm.Chain
	id    segment.Chain
	cuts  []fragment.Cut

	run     *run
	indexes []fragment.Cut                // of the run
	roots   []*indexstore.Root            // of those that are split
	slices  map[fragment.ObjectID][]Slice // of the run
	rows    int                           // in slices

	fresh     []segment.Run // the ranges of the runs of new cuts
	freshSize indexSize     // about that of their index once they are compacted
	surveyed  []surveyedRun
	parts     map[checked.PartID]partFate
}

// uncut surveys the fragments behind the last cut of an unsealed chain, up to the first hole.
func (c *chainSurvey) uncut(ctx context.Context) error {
	from := uint64(1)
	if n := len(c.cuts); n > 0 {
		from = c.cuts[n-1].To
	}
	to := from
	for key, err := range c.Store.List(ctx, fragment.ChainPrefix(c.id.Epoch), fragment.ChainKey(c.id.Epoch, from-1)) {
		if err != nil {
			return err
		}
		if key != fragment.ChainKey(c.id.Epoch, to) {
			break
		}
		to++
	}
	for ; from < to; from++ {
		f, ok := c.Uncut.get(chainObject{c.id.Epoch, from})
		if !ok || f.applied > c.Applied {
			break
		}
		if err := c.add(fragment.Cut{From: from, To: from + 1}, cutIndex{Index: &fragment.Index{From: from, To: from + 1, Logs: f.logs}}); err != nil {
			return err
		}
	}
	for o, err := range segment.ScanRange(ctx, c.Store, c.id, from, to, segment.ScanOptions{}) {
		if err != nil {
			return err
		}
		if o.Kind == fragment.KindSeal || o.Head.Applied > c.Applied {
			break
		}
		if o.Damage != nil {
			c.Damaged(fmt.Errorf("%s: %w", o.Key, o.Damage))
			if err := c.flush(); err != nil {
				return err
			}
			continue
		}
		x := &fragment.Index{From: o.N, To: o.N + 1}
		for _, s := range o.Directory.Slices {
			x.Logs = append(x.Logs, fragment.IndexLog{Log: s.Log, Attachment: s.Attachment, Rows: []fragment.Row{{
				N: o.N, Offset: s.Offset, Length: s.Length, First: s.First, Count: uint64(s.End() - s.First), TimeMin: s.TimeMin, TimeMax: s.TimeMax,
			}}})
		}
		c.Uncut.put(chainObject{c.id.Epoch, o.N}, uncutFragment{o.Head.Applied, x.Logs})
		if err := c.add(fragment.Cut{From: x.From, To: x.To}, cutIndex{Index: x}); err != nil {
			return err
		}
	}
	return c.flush()
}

// round surveys the cuts that are compacted already, or the others.
func (c *chainSurvey) round(ctx context.Context, compacted bool) error {
	for i, cut := range c.cuts {
		if cut.Compacted() != compacted {
			continue
		}
		x, err := readIndex(ctx, c.Store, c.id, c.cuts[:i+1])
		switch {
		case errs.Damaged(err):
			c.Damaged(fmt.Errorf("objects [%d, %d) of chain %d: %w", cut.From, cut.To, uint64(c.id.Epoch), err))
			continue
		case err != nil:
			return err
		case c.chain.State != fsm.ChainSealed && i == len(c.cuts)-1 && len(c.fresh) == 0 && len(x.Logs) == 0:
			// The writer does not cut again behind a last cut that has no entries.
			c.noteParts(x.root.Parts(), true)
			err = c.Visit(Forecast{Key: cut.Index.Key, Bytes: cut.Index.Size})
		default:
			err = c.add(cut, x)
		}
		if err != nil {
			return err
		}
	}
	return c.flush()
}

// unnamedIndexes reports the indexes that no cut names, for example those that a merge has
// replaced. Collection deletes one once its whole range is compacted. Those that lie in
// compacted cuts alone are garbage already, and are left to it.
func (c *chainSurvey) unnamedIndexes(ctx context.Context) error {
	named := map[string]bool{c.chain.Seal.Index.Key: true}
	compacted := slices.Clone(c.fresh)
	for _, cut := range c.cuts {
		if named[cut.Index.Key] = true; cut.Compacted() {
			compacted = append(compacted, segment.Run{From: cut.From, To: cut.To})
		}
	}
	for key, err := range c.Store.List(ctx, fragment.IndexPrefix(c.id.Epoch), "") {
		if err != nil {
			return err
		}
		from, to, unnamed := c.unnamed(key)
		if !unnamed || named[key] || overlap(c.fresh, from, to) == 0 || overlap(compacted, from, to) < to-from {
			continue
		}
		if err := c.Visit(Forecast{Key: key, Fate: Replaced}); err != nil {
			return err
		}
	}
	return nil
}

// overlap returns how many objects of [from, to) lie in disjoint ranges.
func overlap(ranges []segment.Run, from, to uint64) (n uint64) {
	for _, r := range ranges {
		if a, b := max(r.From, from), min(r.To, to); a < b {
			n += b - a
		}
	}
	return n
}

// add takes a cut into the run, or begins a new run with it. A job holds no dead rows, but a
// survey does, so they count towards the size of a run here.
func (c *chainSurvey) add(cut fragment.Cut, x cutIndex) error {
	needs, ofTrash := c.needs(x.Index)
	if c.run == nil || c.run.to != cut.From || c.rows > 2*runRowsMax || !c.run.add(cut, x, needs) {
		if err := c.flush(); err != nil {
			return err
		}
		c.run, c.slices = newRun(c.id.Cluster, c.chain, cut), make(map[fragment.ObjectID][]Slice)
		c.run.add(cut, x, needs)
	}
	if cut.Index.Key != "" && cut.Index.Key != c.chain.Seal.Index.Key {
		c.indexes = append(c.indexes, cut)
	}
	if x.root != nil {
		c.roots = append(c.roots, x.root)
	}
	for i, l := range x.Logs {
		for _, row := range l.Rows {
			if row.Lost {
				continue
			}
			s := Slice{Log: needs[i].owner(row, l.Log), Row: row, Live: needs[i].liveBytes(row), Trashed: trashedOf(ofTrash[i], row)}
			c.slices[row.Object()] = append(c.slices[row.Object()], s)
			c.rows++
		}
	}
	return nil
}

// flush reports the objects and the indexes of the run, and ends it.
func (c *chainSurvey) flush() error {
	r, indexes := c.run, c.indexes
	if r == nil {
		return nil
	}
	c.run, c.indexes, c.rows = nil, nil, 0
	p := policy{eager: true}
	joined := r.compacted && slices.ContainsFunc(c.fresh, func(f segment.Run) bool { return f.From == r.to }) && joins(r.size(), c.freshSize)
	if !r.compacted {
		c.fresh = append(c.fresh, segment.Run{From: r.from, To: r.to})
		c.freshSize.rows += len(r.stays)
		c.freshSize.states = max(c.freshSize.states, len(r.states))
		for n := r.from; n < r.to; n++ {
			r.object(fragment.ObjectID{N: n}) // those without slices are in no index
		}
	}
	salvage := r.lost()
	s := surveyedRun{fresh: !r.compacted, indexes: indexes, roots: c.roots, rewritten: !r.compacted || r.cuts > 1 || joined}
	c.roots = nil
	for _, id := range slices.SortedFunc(maps.Keys(r.objects), fragment.ObjectID.Compare) {
		o := r.objects[id]
		f := Forecast{Key: id.Key(c.id.Epoch), Bytes: o.bytes, Live: o.live, Slices: c.slices[id]}
		if !salvage[id] {
			f.Fate = fates[p.decide(o)]
		}
		s.rewritten = s.rewritten || f.Fate != Kept
		o.copied = f.Fate == CopiedSmall || f.Fate == CopiedSparse
		if c.Merges && f.Fate == Kept && o.mergeable() {
			f.Slices = nil
			s.packs = append(s.packs, surveyedPack{o.id.Job, f})
		} else if err := c.Visit(f); err != nil {
			return err
		}
	}
	s.outline = outlineAfterJob(r)
	c.surveyed = append(c.surveyed, s)
	return nil
}

var fates = map[action]Fate{keep: Kept, wait: Kept, drop: Dropped, copySmall: CopiedSmall, copySparse: CopiedSparse}

// lost returns the fragments that were damaged when they were sealed. Collection leaves them
// while a log has not trimmed their entries.
func (r *run) lost() map[fragment.ObjectID]bool {
	lost := make(map[fragment.ObjectID]bool)
	for _, s := range r.stays {
		for _, row := range s.rows {
			if row.Lost {
				lost[row.Object()] = true
			}
		}
	}
	return lost
}

func (c *chainSurvey) visitIndexes(cuts []fragment.Cut, rewritten bool) error {
	fate := Kept
	if rewritten {
		fate = Replaced
	}
	for _, cut := range cuts {
		for _, key := range cut.Index.Keys() {
			if err := c.Visit(Forecast{Key: key, Fate: fate, Bytes: cut.Index.Size}); err != nil {
				return err
			}
		}
	}
	return nil
}
