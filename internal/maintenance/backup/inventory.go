package backup

import (
	"context"
	"iter"
	"sort"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/gc/collect"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

// inventory is what the target holds of one chain.
//
// What is dead stays dead. So an object that is needed now, and that is older than the previous backup, was needed
// by that too. The target has it, and it is not listed.
type inventory struct {
	epoch   fragment.Epoch
	suspect map[string]bool
	runs    [][2]uint64     // [from, to) of the numbers under chains/, in order
	keys    map[string]bool // indexes and packs

	firstJob    fragment.Job    // the first whose packs were listed
	listedParts map[uint64]bool // by checked.PartID.To; nil: all were
}

func (p *pass) list(ctx context.Context, c *fsm.Chain) (*inventory, error) {
	v := &inventory{epoch: c.Epoch, suspect: p.suspect, keys: make(map[string]bool)}
	if p.firstAttempt() {
		return v, nil
	}
	var afterObject, afterPack, afterIndex, beforeIndex string
	if was := p.previous.chain(c.Epoch); was != nil {
		end := chainmeta.CutsEnd(was)
		if was.State == fsm.ChainSealed {
			end = was.Seal.At + 1
		}
		if end > 1 { // otherwise it may lack the opening
			v.runs = [][2]uint64{{0, end}}
			afterObject = fragment.ChainKey(c.Epoch, end-1)
		}
		v.firstJob = collect.FirstJobAfter(p.previous.state, was)
		afterPack = fragment.PackKey(c.Epoch, v.firstJob, 0)
		beforeIndex = indexstore.PartsPrefix(c.Epoch, 0)
		afterIndex = beforeIndex
		// With a history, the indexes before these are those of many runs.
		for _, cut := range chainmeta.AllCuts(c) {
			if key := cut.Index.Key; key != "" && !cut.Compacted() {
				afterIndex = min(afterIndex, key[:len(key)-1])
			}
		}
		v.listedParts = make(map[uint64]bool)
	}
	err := eachKeyBetween(ctx, p.Target, fragment.ChainPrefix(c.Epoch), afterObject, "", v.addObject)
	if err != nil || c.Retired {
		return v, err
	}
	if err := eachKeyBetween(ctx, p.Target, fragment.IndexPrefix(c.Epoch), afterIndex, beforeIndex, v.addKey); err != nil {
		return nil, err
	}
	return v, eachKeyBetween(ctx, p.Target, fragment.PackPrefix(c.Epoch), afterPack, "", v.addKey)
}

func (v *inventory) addKey(key string) { v.keys[key] = true }

func (v *inventory) addObject(key string) {
	switch _, n, err := fragment.ParseChainKey(key); {
	case err != nil: // not ours; verify reports it
	case len(v.runs) > 0 && v.runs[len(v.runs)-1][1] == n:
		v.runs[len(v.runs)-1][1]++
	default:
		v.runs = append(v.runs, [2]uint64{n, n + 1})
	}
}

// listParts makes sure that keys has the parts with a PartID.To.
func (v *inventory) listParts(ctx context.Context, target segment.Store, to uint64) error {
	if v.listedParts == nil || v.listedParts[to] {
		return nil
	}
	v.listedParts[to] = true
	return eachKeyBetween(ctx, target, fragment.IndexPrefix(v.epoch), indexstore.PartsPrefix(v.epoch, to), indexstore.PartsPrefix(v.epoch, to+1), v.addKey)
}

// has reports whether the target holds a needed object that was intact when it was stored.
func (v *inventory) has(id fragment.ObjectID) bool {
	key := id.Key(v.epoch)
	if !id.Job.IsZero() {
		return (v.keys[key] || id.Job.Compare(v.firstJob) < 0) && !v.suspect[key]
	}
	i := sort.Search(len(v.runs), func(i int) bool { return v.runs[i][1] > id.N })
	return i < len(v.runs) && v.runs[i][0] <= id.N && !v.suspect[key]
}

// fragmentKeys yields the keys of objects [first, last], and whether the target has each.
func (v *inventory) fragmentKeys(first, last uint64) iter.Seq2[string, bool] {
	return func(yield func(string, bool) bool) {
		for n := first; n <= last; n++ {
			id := fragment.ObjectID{N: n}
			if !yield(id.Key(v.epoch), v.has(id)) {
				return
			}
		}
	}
}

// indexKeys yields the keys of the cuts' indexes, and whether the target has each.
func (v *inventory) indexKeys(cuts []fragment.Cut) iter.Seq2[string, bool] {
	return func(yield func(string, bool) bool) {
		for _, cut := range cuts {
			if !yield(cut.Index.Key, v.keys[cut.Index.Key]) {
				return
			}
		}
	}
}

// eachKeyBetween is eachKey for the keys between two others. "" is no bound.
func eachKeyBetween(ctx context.Context, store segment.Store, prefix, after, before string, f func(key string)) error {
	for key, err := range store.List(ctx, prefix, after) {
		if err != nil {
			return errs.Object("list", prefix, err)
		}
		if before != "" && key >= before {
			break
		}
		f(key)
	}
	return nil
}
