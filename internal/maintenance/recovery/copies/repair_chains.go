package copies

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

// AddChains reads every object of the chains that the metadata need, and takes from the backup what makes up for
// the damaged and missing ones. progress gets the count of the objects that were checked; it may be nil.
func (r *Repair) AddChains(ctx context.Context, s *fsm.State, progress func(objects uint64)) error {
	epochs, err := r.backup.epochs(ctx)
	if err != nil {
		return err
	}
	for c := range s.Chains() {
		epochs = append(epochs, c.Epoch)
	}
	slices.Sort(epochs)
	r.progress = progress
	for _, e := range slices.Compact(epochs) {
		if _, err := r.addChain(ctx, s, e); err != nil {
			return err
		}
	}
	return nil
}

// MendTransfer implements backup.TransferConfig.Mend.
func MendTransfer(ctx context.Context, run *backup.View, s *fsm.State, target backup.Target, damaged []fragment.Epoch) (backup.Mended, error) {
	b := &Backup{store: backup.AllObjects(run), view: run, bucket: target, cluster: s.Cluster().ID}
	r := newRepair(b)
	var mended backup.Mended
	for _, e := range damaged {
		whole, err := r.addChain(ctx, s, e)
		if err != nil {
			return mended, err
		}
		if whole {
			mended.Whole = append(mended.Whole, e)
		}
	}
	var err error
	mended.Copied, err = r.Run(ctx, target, nil)
	return mended, err
}

// chainRepair finds what one chain needs of the backup.
type chainRepair struct {
	*Repair
	state *fsm.State
	meta  *fsm.Chain

	lost        []Entries // that an index names, and whose object is intact nowhere
	indexLost   bool      // no index tells which objects a compacted cut has
	unknownLost bool      // no index tells the entries of a lost fragment
}

// addChain reports whether the bucket will have every entry that the chain is known to have had.
func (r *Repair) addChain(ctx context.Context, s *fsm.State, e fragment.Epoch) (whole bool, err error) {
	meta, known := s.Chain(e)
	if !known && e <= s.HighestEpoch() { // the cluster has gone on without it
		return false, nil
	}
	if !known {
		meta = &fsm.Chain{Epoch: e}
	}
	c := &chainRepair{Repair: r, state: s, meta: meta}
	if err = c.addObjects(ctx); err == nil {
		whole, err = c.addHolders(ctx)
	}
	if err != nil {
		return false, fmt.Errorf("compare chain %d with the backup: %w", uint64(e), err)
	}
	return whole, nil
}

// addObjects takes the lost objects that the backup has under the same keys.
func (c *chainRepair) addObjects(ctx context.Context) error {
	markers := []string{chainmeta.Opening(c.meta, 0).Key()}
	seal, sealed := chainmeta.Seal(c.meta)
	if sealed {
		markers = append(markers, seal.Key())
	}
	if _, err := c.takeLost(ctx, markers); err != nil || c.meta.Retired {
		return err
	}
	seenParts := make(map[string]bool)
	for _, cut := range chainmeta.AllCuts(c.meta) {
		if err := c.addCut(ctx, cut, seenParts); err != nil {
			return err
		}
	}
	if sealed {
		return nil
	}
	return c.addTail(ctx)
}

// addTail takes what the backup has behind the cuts of an unsealed chain. Nothing else may show that the bucket had it.
func (c *chainRepair) addTail(ctx context.Context) error {
	e, view := c.meta.Epoch, c.backup.view
	keys, err := list(ctx, view, fragment.ChainPrefix(e), fragment.ChainKey(e, chainmeta.CutsEnd(c.meta)-1))
	if err != nil {
		return err
	}
	for _, o := range chainmeta.Tail(c.meta, view.Tails()[e]) {
		keys = append(keys, o.Key())
	}
	slices.Sort(keys)
	left, err := c.takeLost(ctx, slices.Compact(keys))
	c.unknownLost = c.unknownLost || len(left) > 0
	return err
}

func (c *chainRepair) addCut(ctx context.Context, cut fragment.Cut, seenParts map[string]bool) error {
	e := c.meta.Epoch
	x, err := c.addIndex(ctx, cut.Index, seenParts)
	if err != nil {
		return err
	}
	if x == nil && cut.Compacted() {
		c.indexLost = true
		return nil
	}
	var keys []string
	for _, o := range chainmeta.Objects(e, cut, cmp.Or(x, &fragment.Index{})) {
		if !o.Optional {
			keys = append(keys, o.Key())
		}
	}
	slices.Sort(keys)
	left, err := c.takeLost(ctx, keys)
	if err != nil || x == nil {
		c.unknownLost = c.unknownLost || len(left) > 0
		return err
	}
	for row := range chainmeta.Rows(cut, x) {
		if _, objectLost := slices.BinarySearch(left, row.Object().Key(e)); row.Lost || objectLost {
			c.lose(row)
		}
	}
	return nil
}

// addIndex takes the lost objects of an index, and returns its rows; nil if they are lost.
func (c *chainRepair) addIndex(ctx context.Context, ref fragment.IndexRef, seenParts map[string]bool) (*fragment.Index, error) {
	if _, err := c.takeLost(ctx, ref.Keys()); err != nil {
		return nil, err
	}
	x, err := indexstore.Open(ctx, c.Repair, ref)
	if errs.Damaged(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var parts []string
	for part := range x.Root.Copies() {
		if !seenParts[part.Key] {
			seenParts[part.Key] = true
			parts = append(parts, part.Key)
		}
	}
	if _, err := c.takeLost(ctx, parts); err != nil {
		return nil, err
	}
	rows, err := x.ReadRows(ctx, c.Repair)
	if errs.Damaged(err) {
		return nil, nil
	}
	return rows, err
}

// lose notes the entries of a row that any log still needs.
func (c *chainRepair) lose(row chainmeta.Row) {
	for _, needed := range fsm.Union(c.state.Uses(row.Log, row.Attachment)) {
		if from, to := max(needed.From, row.First), min(needed.To, row.End()); from < to {
			c.lost = append(c.lost, Entries{Epoch: c.meta.Epoch, Log: row.Log, Attachment: row.Attachment, From: from, To: to})
		}
	}
}

// addHolders takes the objects that have entries which no object of the bucket has.
func (c *chainRepair) addHolders(ctx context.Context) (whole bool, _ error) {
	b := c.backup
	if c.indexLost || c.unknownLost {
		// These ranges may have no end, so the objects of later runs are left out.
		if _, err := c.takeHolders(ctx, b.view, c.neededEntries()); err != nil {
			return false, err
		}
	}
	left, err := c.takeHolders(ctx, b.store, c.lost)
	return len(left) == 0 && !c.unknownLost, err
}

// takeHolders takes what a store has of some entries, unless the bucket has them. It returns the rest.
func (c *chainRepair) takeHolders(ctx context.Context, from segment.Store, wanted []Entries) ([]Entries, error) {
	b := c.backup
	there, err := Holders(ctx, c.Repair, b.cluster, wanted)
	if err != nil {
		return nil, err
	}
	wanted = without(wanted, there)
	holders, err := Holders(ctx, from, b.cluster, wanted)
	if err != nil {
		return nil, err
	}
	usable := make(map[string]bool)
	for _, h := range holders {
		if _, asked := usable[h.Key]; asked {
			continue
		}
		if usable[h.Key], err = c.canTake(ctx, h.Key); err != nil {
			return nil, err
		}
		if usable[h.Key] {
			c.take(h.Key)
		}
	}
	return without(wanted, slices.DeleteFunc(holders, func(h Holder) bool { return !usable[h.Key] })), nil
}

// canTake reports whether the bucket loses nothing by getting an object of the backup. A damaged one needs a free key.
// An intact fragment may also replace the gap that a sealer has put in its place.
func (c *chainRepair) canTake(ctx context.Context, key string) (bool, error) {
	b := c.backup
	if _, n, err := fragment.ParseChainKey(key); err == nil && c.meta.State == fsm.ChainSealed && n >= c.meta.Seal.At {
		return false, nil
	}
	there, err := read(ctx, b.bucket, key)
	if err != nil || there == nil {
		return err == nil, err
	}
	if h, err := fragment.DecodeHead(there); err == nil && h.Kind == fragment.KindSeal {
		return false, nil
	}
	intact, err := readIntact(ctx, b.store, b.cluster, key)
	return intact != nil, err
}

// neededEntries returns all that the logs, their forks and the trash need of the chain.
func (c *chainRepair) neededEntries() (all []Entries) {
	for l := range chainmeta.LogsAndTrash(c.state) {
		for _, x := range entriesIn(chainmeta.StoredExtents(l), l.First, fsm.NoEnd) {
			if x.Epoch == c.meta.Epoch {
				all = append(all, x)
			}
		}
	}
	return all
}
