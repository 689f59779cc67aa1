package backup

import (
	"context"
	"errors"
	"slices"
	"sort"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/chainmeta"
	"github.com/wpd-io/wpd/internal/errs"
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

// copyIndex stores the index of the last of cuts and returns it. It is empty if it is lost.
func (p *pass) copyIndex(ctx context.Context, have *inventory, cuts []segment.Cut) (*fragment.Index, error) {
	ref := cuts[len(cuts)-1].Index
	keys := []string{ref.Key}
	if e, id, err := fragment.ParsePackKey(ref.Key); err == nil {
		both := fragment.CompactedIndexKeys(e, id.Job)
		keys = both[:]
	}
	var b []byte
	var lacking []string
	for _, key := range keys {
		var there []byte
		if have.keys[key] {
			var err error
			if there, err = read(ctx, p.Target, key); err != nil && !errs.Damaged(err) {
				return nil, err
			}
		}
		if matches(there, ref) {
			b = there
		} else {
			lacking = append(lacking, key)
		}
	}
	if b == nil {
		var err error
		if b, err = p.readIndex(ctx, have.epoch, cuts); errs.Damaged(err) {
			return &fragment.Index{}, p.salvage(ctx, ref.Key, nil, err, nil)
		} else if err != nil {
			return nil, err
		}
	}
	f, err := fragment.Decode(b)
	switch {
	case err != nil:
		return nil, fragment.At(err, ref.Key, 0)
	case f.Directory.Index == nil:
		return nil, &fragment.CorruptError{Object: ref.Key, Reason: "the metadata call it an index, but it is a " + f.Head.Kind.String()}
	}
	for _, key := range lacking {
		if err := p.spawn(ctx, len(b), func() error { return p.store(ctx, key, b, have.keys[key]) }); err != nil {
			return nil, err
		}
	}
	return f.Directory.Index, nil
}

func matches(b []byte, ref segment.Ref) bool {
	return uint64(len(b)) == ref.Size && fragment.Checksum(b) == ref.Checksum
}

// readIndex reads an index from the source. A damaged one is encoded again from its second
// copy or from its fragments, which gives the same bytes.
func (p *pass) readIndex(ctx context.Context, e fragment.Epoch, cuts []segment.Cut) ([]byte, error) {
	ref, cluster := cuts[len(cuts)-1].Index, p.state.Cluster().ID
	if b, err := read(ctx, p.Source, ref.Key); matches(b, ref) || err != nil && !errs.Damaged(err) {
		return b, err
	}
	// Collection is the likely reason, and much cheaper to rule out than a rebuild.
	if err := p.checkFresh(ctx); err != nil {
		return nil, err
	}
	x, err := segment.ReadIndex(ctx, p.Source, segment.Chain{Cluster: cluster, Epoch: e}, cuts)
	if err != nil {
		return nil, err
	}
	o := fragment.Encode(fragment.Head{Kind: fragment.KindIndex, Epoch: e, N: x.To, Cluster: cluster}, &fragment.Directory{Index: x})
	b := slices.Concat(o.Parts...)
	if !matches(b, ref) {
		return nil, &fragment.CorruptError{Object: ref.Key, Reason: "it is damaged or missing, and its fragments give another index"}
	}
	p.Logger.Warn("an index is damaged or missing in the cluster's bucket; the backup has rebuilt it", "object", ref.Key)
	return b, nil
}
