package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// chain is what was found of one chain.
type chain struct {
	epoch fragment.Epoch
	meta  *fsm.Chain // nil if the metadata do not know the chain
	// cuts are the chain's cuts up to the last compacted one, which ends at start. Keys
	// in [1, start) may hold anything, so only the cuts lead to them. start is 0 without such a cut.
	cuts  []fragment.Cut
	start uint64

	listedBy checkpoint.ID // the metadata that meta is from
	listed   segment.Listing
	indexes  []indexKey // sorted by start, then by end
	strays   []string   // keys under its prefixes that are not wpd's

	opening *fragment.Opening // nil if it can't be read
	nonce   fragment.Nonce    // of its boot
	applied checkpoint.ID     // the newest metadata under which one of its objects was written
	end     uint64            // objects [0, end) are the chain
	sealed  bool              // object end is its seal
	holes   bool              // an object before its end is missing
	lost    string            // key of the first lost object at its end whose content is unknown
	losses  []*loss           // all whose content is unknown

	unseeded bool // the index of the last compacted cut cannot be read
}

// indexKey is the parsed key of an index object.
type indexKey struct {
	key      string
	from, to uint64
	sum      uint32
}

// parseIndexKey is the inverse of fragment.IndexKey.
func parseIndexKey(e fragment.Epoch, key string) (indexKey, bool) {
	n := checked.Parse(fragment.ClusterID{}, key)
	return indexKey{key, n.From, n.To, n.Sum}, n.Class == checked.Index && n.Epoch == e
}

// listChain lists all objects of a chain, whatever the metadata say.
func listChain(ctx context.Context, store segment.Store, e fragment.Epoch) (*chain, error) {
	c := &chain{epoch: e}
	return c, c.list(ctx, store)
}

// list lists the objects from c.start on. It lists the indexes first: each was written after the objects that it
// covers, so those are in the second listing.
func (c *chain) list(ctx context.Context, store segment.Store) (err error) {
	if c.indexes, c.strays, err = listIndexes(ctx, store, c.epoch); err != nil {
		return err
	}
	c.indexes = c.inUse(slices.DeleteFunc(c.indexes, c.mayBeCollected))
	if c.listed, err = segment.ListChain(ctx, store, c.epoch, c.start); err != nil {
		return err
	}
	c.strays = append(c.strays, c.listed.Foreign...)
	return nil
}

// mayBeCollected reports whether an index, or its parts, may be gone because its range is compacted.
func (c *chain) mayBeCollected(k indexKey) bool {
	isSeal := c.meta != nil && k.key == c.meta.Seal.Index.Key
	return k.from < c.start || k.to <= c.start && !isSeal
}

// inUse drops the indexes of a sealed chain that the metadata do not name. A merge or a recovery has replaced them.
func (c *chain) inUse(indexes []indexKey) []indexKey {
	if c.sealAt() == 0 {
		return indexes
	}
	named := map[string]bool{c.meta.Seal.Index.Key: true}
	for _, cut := range c.meta.Cuts {
		named[cut.Index.Key] = true
	}
	return slices.DeleteFunc(indexes, func(k indexKey) bool { return !named[k.key] })
}

func listIndexes(ctx context.Context, store segment.Store, e fragment.Epoch) (all []indexKey, strays []string, err error) {
	for key, err := range store.List(ctx, fragment.IndexPrefix(e), "") {
		if err != nil {
			return nil, nil, fmt.Errorf("list indexes of chain %d: %w", uint64(e), err)
		}
		if k, ok := parseIndexKey(e, key); ok {
			all = append(all, k)
		} else if _, _, isPart := checked.ParsePartKey(key); !isPart {
			strays = append(strays, key)
		}
	}
	slices.SortFunc(all, func(a, b indexKey) int { return cmp.Or(cmp.Compare(a.from, b.from), cmp.Compare(a.to, b.to)) })
	return all, strays, nil
}

// durable is the highest object that an index, or the metadata, say was durable.
func (c *chain) durable() uint64 {
	var to uint64
	for _, k := range c.indexes {
		to = max(to, k.to)
	}
	return max(max(to, 1)-1, c.knownDurable())
}

// place is what one chain holds of a log under one attachment.
type place struct {
	*position
	chain    *chain
	attached *fragment.Attached // nil if its record is lost, or lies before chain.start
	first    fragment.LSN       // 0 if that is lost
	missing  bool               // entries may be lost at the chain's end
}

// gone reports whether the metadata know a chain of which no object is left.
func (c *chain) gone() bool { return c.meta != nil && c.start == 0 && c.listed.Len() == 0 }

// isSeal reports whether x is a seal, or is at the position where the metadata has the seal.
func (c *chain) isSeal(x *segment.Scanned) bool {
	return x.Kind == fragment.KindSeal || x.N > 0 && x.N == c.sealAt()
}

// describe records the opening and the nonce from a chain's first objects, and the metadata of its last.
func (c *chain) describe(x *segment.Scanned) {
	if x.Directory == nil {
		return
	}
	if id := (checkpoint.ID{Incarnation: x.Head.Incarnation, Index: x.Head.Applied}); id.Compare(c.applied) > 0 {
		c.applied = id
	}
	if x.Directory.Opening != nil {
		c.opening = x.Directory.Opening
	}
	if c.nonce == (fragment.Nonce{}) && (x.Kind == fragment.KindOpening || x.Kind == fragment.KindFragment && x.Directory.Recovered == nil) {
		c.nonce = x.Head.Nonce
	}
}

// enter adds one object of a chain to a ledger.
func enter(ctx context.Context, store segment.Store, g *ledger, x *segment.Scanned) error {
	e, _, err := fragment.ParseChainKey(x.Key)
	switch {
	case err != nil:
		return err
	case x.Damage != nil && (x.N == 0 || x.Kind == fragment.KindOpening):
		g.damage(x, x.Damage, true) // an opening holds nothing of a log
	case x.Damage != nil:
		l := g.damage(x, x.Damage, false)
		if errs.Has[*checked.MisplacedError](x.Damage) || x.Kind == fragment.KindGap || !errors.Is(x.Damage, fragment.ErrCorrupt) {
			return nil
		}
		saved, err := segment.Salvage(ctx, store, e, x.N, g.logOf)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		g.salvaged(x, saved, l)
	case x.Kind == fragment.KindGap:
		g.damage(x, &segment.LostError{Object: x.Key, Epoch: e, N: x.N}, false)
	case x.Kind == fragment.KindFragment:
		contents := x.Contents
		if contents == nil {
			for _, s := range x.Directory.Slices {
				contents = append(contents, segment.Content{Slice: s})
			}
		}
		g.good(x, contents)
	}
	return nil
}

// closing returns an index with the logs' states at the end of the chain, if objects are lost there. It returns nil if
// none is lost, or there is no such index.
func (c *chain) closing(ctx context.Context, b *Bucket, g *ledger) *fragment.Index {
	if len(g.losses) == 0 {
		return nil
	}
	last := g.losses[len(g.losses)-1]
	if c.sealAt() > 0 {
		if x, err := namedIndex(ctx, b.store, b.segment(c.epoch), c.meta.Seal.Index); err == nil {
			return x.Index
		}
	}
	for _, k := range slices.Backward(c.indexes) {
		if k.to < last.n+last.count {
			continue
		}
		if x, _, err := readIndex(ctx, b.store, b.segment(c.epoch), k); err == nil {
			return x.Index
		}
	}
	return nil
}

// storedIndex is the rows and ends of an index, and its root if it has one.
type storedIndex struct {
	*fragment.Index
	root *indexstore.Root
}

// readIndex reads an index and checks it against its key. size is that of the object at the key. If only
// parts cannot be read, it returns the root with the error.
func readIndex(ctx context.Context, store segment.Store, c segment.Chain, k indexKey) (x storedIndex, size int64, err error) {
	stored, o, err := indexstore.OpenKey(ctx, store, checked.Parse(c.Cluster, k.key))
	if err != nil {
		return x, o.Size, err
	}
	x.root = stored.Root
	if x.Index, err = stored.ReadRows(ctx, store); errs.Damaged(err) {
		err = &fragment.CorruptError{Object: k.key, Reason: err.Error()}
	}
	return x, o.Size, err
}
