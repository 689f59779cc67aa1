package backup

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"maps"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/gc/collect"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

// blockBytes is the unit in which most file systems give space to a file.
const blockBytes = 4096

// Outlook says whether the deletion of older runs could make room for a run. Both figures are estimates, in bytes.
type Outlook struct {
	Lacks    uint64 // what the run has yet to store, beyond the space that is known to be free
	Freeable uint64 // what only the runs that could go take
}

// Futile reports whether the run would not fit even without the older runs.
func (o Outlook) Futile() bool { return o.Freeable < o.Lacks }

// outlook returns zeros if the copy has no older run that could go. It changes nothing.
func (c *Config) outlook(ctx context.Context) (o Outlook, _ error) {
	last, err := usableRecord(ctx, c.Target)
	if err != nil || !last.isCopy() {
		return o, err
	}
	runs, err := last.allRuns(ctx, c.Target)
	if err != nil || len(runs) < 2 {
		return o, err
	}
	now, err := c.state(ctx)
	if err != nil {
		return o, err
	}
	older, point, err := c.lastWholeRun(ctx, last, runs, now, &freed{})
	if err != nil || older == 0 {
		return o, err
	}
	dead, err := garbageKeys(ctx, upTo(c.Target, point), point)
	if err != nil {
		return o, err
	}
	for _, k := range runs[:older] {
		dead = append(dead, k.String())
	}
	if o.Freeable, err = c.spaceOf(ctx, c.Target, slices.Values(dead)); err != nil {
		return o, err
	}
	o.Lacks, err = c.spaceLacking(ctx, last, now)
	return o, err
}

// spaceLacking returns Outlook.Lacks for a run of now, which must be the last snapshot.
func (c *Config) spaceLacking(ctx context.Context, last *record, now *fsm.State) (uint64, error) {
	uncopied, err := c.uncopiedKeys(ctx, now)
	if err != nil {
		return 0, err
	}
	objects, err := c.spaceOf(ctx, c.Source, maps.Keys(uncopied))
	if err != nil {
		return 0, err
	}
	// The run's checkpoint will be about as large as the last one.
	var keys []string
	for _, prefix := range []string{checkpoint.Prefix, checkpoint.PartsPrefix} {
		err := eachKey(ctx, c.Target, prefix, func(key string) {
			if id, ok := checkpoint.ParseKey(key); ok && id == last.checkpoint() {
				keys = append(keys, key)
			}
		})
		if err != nil {
			return 0, err
		}
	}
	metadata, err := c.spaceOf(ctx, c.Target, slices.Values(keys))
	needed := objects + metadata
	if err != nil || c.Free == nil {
		return needed, err
	}
	// If the disk claims to have enough, the limit is another one, such as a quota.
	if free, err := c.Free(); err == nil && free < needed {
		return needed - free, nil
	}
	return needed, nil
}

// uncopiedKeys returns the objects of chains that a run of now needs, and the target lacks.
func (c *Config) uncopiedKeys(ctx context.Context, now *fsm.State) (map[string]bool, error) {
	run := &record{
		Incarnation: now.Cluster().Incarnation, State: stateComplete,
		Backup: &contents{Index: now.AppliedIndex(), HighestEpoch: uint64(now.HighestEpoch()), Tails: make(map[uint64]uint64)},
	}
	for chain := range now.Unsealed() {
		run.Backup.Tails[uint64(chain.Epoch)] = max(chainmeta.CutsEnd(chain), c.reaches[chain.Epoch].last+1)
	}
	keys := make(map[string]bool)
	for _, prefix := range []string{fragment.ChainsPrefix(), "index/", fragment.PacksPrefix()} {
		for key, err := range run.listCommitted(ctx, c.Source, prefix, "") {
			if err != nil {
				return nil, errs.Object("list", prefix, err)
			}
			keys[key] = true
		}
		if err := eachKey(ctx, c.Target, prefix, func(key string) { delete(keys, key) }); err != nil {
			return nil, err
		}
	}
	dead, err := garbageKeys(ctx, c.Source, now)
	for _, key := range dead {
		delete(keys, key)
	}
	return keys, err
}

// garbageKeys returns the objects that a sweep at s would delete.
func garbageKeys(ctx context.Context, store segment.Store, s *fsm.State) (keys []string, _ error) {
	for o, err := range collect.Garbage(ctx, store, s) {
		switch {
		case errs.Has[*collect.IndexError](err): // the objects of that cut stay
		case err != nil:
			return nil, err
		default:
			keys = append(keys, o.Key)
		}
	}
	return keys, nil
}

// spaceOf returns how much of the target some objects of a bucket take, or would take. Missing ones take nothing.
func (c *Config) spaceOf(ctx context.Context, store segment.Store, keys iter.Seq[string]) (uint64, error) {
	unit := int64(1)
	if c.Free != nil {
		unit = blockBytes
	}
	var total atomic.Int64
	g, reading := errgroup.WithContext(ctx)
	g.SetLimit(requestsAtOnce)
	for key := range keys {
		g.Go(func() error {
			_, size, err := store.ReadRange(reading, key, 0, 1)
			if errors.Is(err, fs.ErrNotExist) {
				return nil
			}
			if err != nil {
				return errs.Object("read", key, err)
			}
			total.Add((size + unit - 1) / unit * unit)
			return nil
		})
	}
	err := g.Wait()
	return uint64(total.Load()), err
}
