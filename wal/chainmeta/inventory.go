package chainmeta

import (
	"iter"
	"maps"
	"slices"
	"sort"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// The inventory of a chain is its Opening, the index and the Objects of each of AllCuts, and its Tail or its Seal.
// Callers copy, check or repair those. Package indexstore names the twins and the parts of an index.

// directoryBytesPerRow is about what a slice adds to its fragment's directory, with the state of its log.
const directoryBytesPerRow = 256

// Object is an opening, fragment, gap, seal or pack, as the metadata and its index describe it.
type Object struct {
	Epoch    fragment.Epoch
	ID       fragment.ObjectID
	Kinds    []fragment.Kind // what it may be
	Rows     []Row
	Size     int  // about, in bytes
	Optional bool // the chain is whole without it
}

// Key returns the object's key.
func (o Object) Key() string { return o.ID.Key(o.Epoch) }

// Row is a row of an index, and whose entries it has.
type Row struct {
	Log        fragment.LogID
	Attachment fragment.Attachment
	fragment.Row
}

// CutsEnd returns the first fragment after a chain's cuts.
func CutsEnd(c *fsm.Chain) uint64 {
	if len(c.Cuts) == 0 {
		return 1
	}
	return c.Cuts[len(c.Cuts)-1].To
}

// CutAt returns the place of the cut that holds object n, or the number of cuts.
func CutAt(c *fsm.Chain, n uint64) int {
	return sort.Search(len(c.Cuts), func(i int) bool { return c.Cuts[i].To > n })
}

// AllCuts returns a chain's cuts and, as a last one that may be empty, the rest up to its seal.
func AllCuts(c *fsm.Chain) []fragment.Cut {
	all := slices.Clone(c.Cuts)
	if c.State == fsm.ChainSealed && !c.Retired {
		all = append(all, *Sealed(c))
	}
	return all
}

// Opening returns a chain's opening. tailEnd is the first object after its tail, or 0 if it has none.
func Opening(c *fsm.Chain, tailEnd uint64) Object {
	neverWritten := max(CutsEnd(c), c.Seal.At, tailEnd) == 1
	return Object{Epoch: c.Epoch, Kinds: []fragment.Kind{fragment.KindOpening}, Optional: c.Retired || neverWritten}
}

// Seal returns a chain's seal; false if it is not sealed.
func Seal(c *fsm.Chain) (Object, bool) {
	seal := Object{Epoch: c.Epoch, ID: fragment.ObjectID{N: c.Seal.At}, Kinds: []fragment.Kind{fragment.KindSeal}, Optional: c.Retired}
	return seal, c.State == fsm.ChainSealed
}

// Data returns a fragment or a pack, without rows or size. A gap may stand for a fragment.
func Data(e fragment.Epoch, id fragment.ObjectID) Object {
	if id.Job.IsZero() {
		return Object{Epoch: e, ID: id, Kinds: []fragment.Kind{fragment.KindFragment, fragment.KindGap}}
	}
	return Object{Epoch: e, ID: id, Kinds: []fragment.Kind{fragment.KindPack}}
}

// Tail returns the fragments from a chain's last cut up to end. No index tells their rows or sizes.
func Tail(c *fsm.Chain, end uint64) (all []Object) {
	for n := CutsEnd(c); n < end; n++ {
		all = append(all, Data(c.Epoch, fragment.ObjectID{N: n}))
	}
	return all
}

// Rows yields the rows of a cut, the lost ones too. x is its index, which is empty if it is lost.
func Rows(cut fragment.Cut, x *fragment.Index) iter.Seq[Row] {
	return func(yield func(Row) bool) {
		for _, l := range x.Logs {
			for _, r := range l.Rows {
				// The seal's index keeps its rows when its range is compacted.
				ofCut := cut.Compacted() || r.N >= cut.From
				if ofCut && !yield(Row{Log: l.Log, Attachment: l.Attachment, Row: r}) {
					return
				}
			}
		}
	}
}

// Objects returns the fragments and packs that a cut keeps. x is its index, which is empty if it is lost.
// Nothing tells the objects of a compacted cut then.
func Objects(e fragment.Epoch, cut fragment.Cut, x *fragment.Index) []Object {
	rows := make(map[fragment.ObjectID][]Row)
	for r := range Rows(cut, x) {
		rows[r.Object()] = append(rows[r.Object()], r)
	}
	if cut.Compacted() {
		return compactedObjects(e, x, rows)
	}
	var all []Object
	for n := cut.From; n < cut.To; n++ {
		o := Data(e, fragment.ObjectID{N: n})
		o.Rows = rows[o.ID]
		for _, r := range o.Rows {
			o.Size += int(r.Length) + directoryBytesPerRow
		}
		if x.To == 0 { // the index is lost
			o.Size = fragment.ObjectBytesMax
		}
		all = append(all, o)
	}
	return all
}

// compactedObjects is Objects for a compacted cut. It changes rows.
func compactedObjects(e fragment.Epoch, x *fragment.Index, rows map[fragment.ObjectID][]Row) (all []Object) {
	for _, kept := range x.Objects {
		o := Data(e, kept.ID)
		o.Rows = rows[kept.ID]
		o.Size = int(kept.Bytes)
		all = append(all, o)
		delete(rows, kept.ID)
	}
	// The other rows name gaps, or fragments that were lost before the compaction.
	for _, id := range slices.SortedFunc(maps.Keys(rows), fragment.ObjectID.Compare) {
		o := Data(e, id)
		o.Optional = true
		o.Size = fragment.ObjectBytesMax
		all = append(all, o)
	}
	return all
}
