package reindex

import (
	"context"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
)

// draft is the index of a cut while it is checked or rebuilt.
type draft struct {
	index *fragment.Index
	old   stored         // the index that ended where this one does
	later []fragment.Cut // the cuts after it, and the seal's range
	job   fragment.Job   // see jobOf

	rebuilt bool                  // the rows are not those of the old index
	oldJobs map[fragment.Job]bool // of the lost compacted indexes that it replaces
	lastJob fragment.Job          // the latest of them

	// replayed is the index that the fragments give on top of the cut before, or nil. See replay.
	replayed    *fragment.Index
	replayTried bool
	// partial is that index if fragments are lost.
	partial *fragment.Index
}

// rebuildFirst returns a cut with an intact index that begins where todo does, and the cuts after it.
func (r *rebuild) rebuildFirst(ctx context.Context, todo []fragment.Cut) (cut fragment.Cut, later []fragment.Cut, err error) {
	d, err := r.newDraft(ctx, todo)
	if err != nil {
		return cut, nil, err
	}
	changed, err := r.rebuildRows(ctx, d)
	if err != nil {
		return cut, nil, err
	}
	cut = todo[0]
	root := d.old.root
	if changed || d.rebuilt || !r.indexes.hasStates(d.old) {
		if err := r.rebuildStates(ctx, d); err != nil {
			return cut, nil, err
		}
		if cut, root, err = r.write(ctx, d); err != nil {
			return cut, nil, err
		}
		r.result.Changed = true
	}
	r.before = d.index
	r.beforeParts = root.StateParts()
	return cut, d.later, nil
}

// newDraft returns a draft with the ends of the logs, and with the rows that an index or a replay gives.
func (r *rebuild) newDraft(ctx context.Context, todo []fragment.Cut) (*draft, error) {
	first := todo[0]
	old, err := r.readIndex(ctx, first)
	if err != nil {
		return nil, err
	}
	if old.index != nil {
		return &draft{index: old.index, old: old, later: todo[1:]}, nil
	}
	if !first.Compacted() {
		d := &draft{index: &fragment.Index{From: first.From, To: first.To}, old: old, later: todo[1:], rebuilt: true}
		if err := r.replay(ctx, d); err != nil {
			return nil, err
		}
		if d.replayed != nil {
			d.index = copyOf(d.replayed)
			return d, nil
		}
	}
	return r.draftWithoutRows(ctx, todo)
}

// draftWithoutRows is newDraft for a cut whose index is lost, and cannot be replayed in full. Only what follows such a cut
// tells where its logs end. So it takes in the next cuts that have lost their rows too, up to the last compacted one.
func (r *rebuild) draftWithoutRows(ctx context.Context, todo []fragment.Cut) (d *draft, err error) {
	n := 1
	for n < len(todo) && r.indexes.cutsWithoutRows[todo[n]] {
		n++
	}
	d = &draft{rebuilt: true, oldJobs: make(map[fragment.Job]bool)}
	for i, cut := range todo[:n] {
		if !cut.Compacted() {
			continue
		}
		job := jobOfIndex(cut.Index.Key)
		d.oldJobs[job] = true
		if job.Compare(d.lastJob) > 0 {
			d.lastJob = job
		}
		n = i + 1
	}
	last := todo[n-1]
	d.later = todo[n:]
	d.index = &fragment.Index{From: todo[0].From, To: last.To, Compacted: len(d.oldJobs) > 0}
	if d.old, err = r.readIndex(ctx, last); err != nil {
		return nil, err
	}
	if !d.index.Compacted {
		if err := r.replayPartly(ctx, d); err != nil {
			return nil, err
		}
		d.index = copyOf(d.partial)
	}
	return d, r.findEnds(ctx, d)
}

// copyOf returns an index whose states can be changed apart from those of x.
func copyOf(x *fragment.Index) *fragment.Index {
	c := *x
	c.States = slices.Clone(x.States)
	return &c
}

// base returns the last cut that is done, if there is one.
func (r *rebuild) base() []fragment.Cut {
	done := r.result.Cuts
	return slices.Clone(done[max(len(done)-1, 0):])
}

// replay sets d.replayed, unless something is lost of the fragments or of the states before them.
func (r *rebuild) replay(ctx context.Context, d *draft) error {
	x := d.index
	wasCompacted := len(d.oldJobs) > 0 || d.old.index != nil && d.old.index.Compacted
	collected := wasCompacted && !r.listed.Covers(x.From, x.To)
	if d.replayTried || collected || r.mayLackProducers(r.before, r.beforeParts) {
		return nil
	}
	d.replayTried = true
	replayed, err := segment.ReadIndex(ctx, r.store, r.Chain, append(r.base(), fragment.Cut{From: x.From, To: x.To, Index: r.noIndex(x.From, x.To)}))
	if errs.Damaged(err) {
		return nil
	}
	d.replayed = replayed
	return err
}

// replayPartly sets d.partial. At the chain's end, the logs that lost fragments may have had skip LSNs, as at a seal.
func (r *rebuild) replayPartly(ctx context.Context, d *draft) (err error) {
	x := d.index
	v := segment.View{Chain: r.Chain, Cuts: r.base(), Sealed: &fragment.Cut{From: x.From, To: x.To, Index: r.noIndex(x.From, x.To)}}
	v.Chain.Window = max(v.Chain.Window, 1)
	if len(d.later) == 0 {
		v.Attached = r.attached
	}
	reader := segment.NewReader(r.store, segment.NewCache(0), nil)
	defer reader.Close()
	d.replayTried = true
	d.partial, err = reader.Final(ctx, v)
	return err
}
