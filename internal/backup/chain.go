package backup

import (
	"context"
	"errors"
	"sort"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/chainmeta"
	"github.com/wpd-io/wpd/segment"
)

// inventory is what the target holds of one chain.
type inventory struct {
	epoch   fragment.Epoch
	suspect map[string]bool
	runs    [][2]uint64     // [from, to) of the numbers under chains/, in order
	keys    map[string]bool // indexes and packs
}

func (p *pass) list(ctx context.Context, c *fsm.Chain) (*inventory, error) {
	v := &inventory{epoch: c.Epoch, suspect: p.suspect, keys: make(map[string]bool)}
	err := eachKey(ctx, p.Target, fragment.ChainPrefix(c.Epoch), func(key string) {
		switch _, n, err := fragment.ParseChainKey(key); {
		case err != nil: // not ours; verify reports it
		case len(v.runs) > 0 && v.runs[len(v.runs)-1][1] == n:
			v.runs[len(v.runs)-1][1]++
		default:
			v.runs = append(v.runs, [2]uint64{n, n + 1})
		}
	})
	if err != nil || c.Retired {
		return v, err
	}
	add := func(key string) { v.keys[key] = true }
	return v, errors.Join(eachKey(ctx, p.Target, fragment.IndexPrefix(c.Epoch), add), eachKey(ctx, p.Target, fragment.PackPrefix(c.Epoch), add))
}

// has reports whether the target holds an object that was intact when it was stored.
func (v *inventory) has(id fragment.ObjectID) bool {
	key := id.Key(v.epoch)
	if !id.Job.IsZero() {
		return v.keys[key] && !v.suspect[key]
	}
	i := sort.Search(len(v.runs), func(i int) bool { return v.runs[i][1] > id.N })
	return i < len(v.runs) && v.runs[i][0] <= id.N && !v.suspect[key]
}

func cutsEnd(c *fsm.Chain) uint64 {
	if len(c.Cuts) == 0 {
		return 1
	}
	return c.Cuts[len(c.Cuts)-1].To
}

// cutsOf returns the chain's cuts and, as a last one that may be empty, the rest up to its seal.
func cutsOf(c *fsm.Chain) []segment.Cut {
	all := chainmeta.Cuts(c.Cuts)
	if c.State == fsm.ChainSealed && !c.Retired {
		all = append(all, *chainmeta.Sealed(c))
	}
	return all
}

// copyChain copies all of a chain but its tail.
func (p *pass) copyChain(ctx context.Context, c *fsm.Chain) error {
	have, err := p.list(ctx, c)
	if err != nil {
		return err
	}
	// A chain that was never written may have no opening.
	opening := object{epoch: c.Epoch, kinds: []fragment.Kind{fragment.KindOpening}, optional: c.Retired || max(cutsEnd(c), c.Seal.At, p.tails[uint64(c.Epoch)]) == 1}
	if err := p.need(ctx, have, opening); err != nil {
		return err
	}
	cuts := cutsOf(c)
	for i := range cuts {
		if err := p.copyCut(ctx, have, cuts[:i+1]); err != nil {
			return err
		}
		p.count(0, 0, 1)
	}
	if c.State != fsm.ChainSealed {
		return nil
	}
	seal := object{epoch: c.Epoch, id: fragment.ObjectID{N: c.Seal.At}, kinds: []fragment.Kind{fragment.KindSeal}}
	// If the source lost the end of the chain before it was sealed, an earlier tail has taken the seal's key.
	if last := p.begun.Backup; have.has(seal.id) && (last == nil || !last.sealed(c.Epoch)) {
		l, err := p.load(ctx, p.Target, dataObject(c.Epoch, seal.id, nil))
		if err != nil {
			return err
		}
		if l.damage == nil {
			return refuse("the target has a fragment at %s, which the cluster's bucket has lost and replaced with a seal; keep the target"+elsewhere, seal.key())
		}
	}
	return p.need(ctx, have, seal)
}

// copyCut copies the index of the last of cuts, and the objects that the cut keeps.
func (p *pass) copyCut(ctx context.Context, have *inventory, cuts []segment.Cut) error {
	cut := cuts[len(cuts)-1]
	x, err := p.copyIndex(ctx, have, cuts)
	if err != nil {
		return err
	}
	_, unsealed := p.tails[uint64(have.epoch)]
	for _, s := range x.States {
		p.reach(s.Log, s.Attachment, s.End)
		if unsealed {
			p.latest[logOnChain{s.Log, have.epoch}] = s.Attachment
		}
	}
	rows := make(map[fragment.ObjectID][]row)
	for _, l := range x.Logs {
		for _, r := range l.Rows {
			p.reach(l.Log, l.Attachment, r.End())
			// The seal's index keeps its rows when its range is compacted.
			if cut.Compacted() || r.N >= cut.From {
				rows[r.Object()] = append(rows[r.Object()], row{l.Log, l.Attachment, r})
			}
		}
	}
	if cut.Compacted() {
		for _, kept := range x.Objects {
			o := dataObject(have.epoch, kept.ID, rows[kept.ID])
			o.size = int(kept.Bytes)
			if err := p.need(ctx, have, o); err != nil {
				return err
			}
			delete(rows, kept.ID)
		}
		// The other rows name gaps, or fragments that were lost before the compaction.
		for id := range rows {
			o := dataObject(have.epoch, id, nil)
			o.optional = true
			if err := p.need(ctx, have, o); err != nil {
				return err
			}
		}
		return nil
	}
	for n := cut.From; n < cut.To; n++ {
		id := fragment.ObjectID{N: n}
		o := dataObject(have.epoch, id, rows[id])
		for _, r := range o.rows {
			o.size += int(r.Length)
		}
		if x.To == 0 { // the index is lost
			o.size = fragment.ObjectBytesMax
		}
		if err := p.need(ctx, have, o); err != nil {
			return err
		}
	}
	return nil
}
