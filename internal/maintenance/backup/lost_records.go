package backup

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
)

// ErrNoRecord means that a bucket has records, and that none is intact.
var ErrNoRecord = errors.New("no earlier record is intact; if the bucket is a backup, the next wpd backup goes on from its objects. " +
	"If its cluster is gone, copy the bucket without " + Prefix + ", and read or recover that as the cluster's own")

// rebuildRecord returns a record for a copy of the cluster that has no intact one; nil if the target is no such copy.
// Its last run is lost, and the runs of its history stay.
func (c *Config) rebuildRecord(ctx context.Context, state *fsm.State) (*record, error) {
	r := &record{Cluster: state.Cluster().ID.String(), Incarnation: state.Cluster().Incarnation, State: stateCopying, rebuilt: true}
	if there, err := owner(ctx, c.Target, r.Cluster); err != nil || there != r.Cluster {
		return nil, err
	}
	var runs []runKey
	isCopy := false
	err := eachKey(ctx, c.Target, Prefix, func(key string) {
		isCopy = true
		if n, ok := parseRecordKey(key); ok {
			r.n = n
		} else if k, ok := parseRunKey(key); ok {
			runs = append(runs, k)
		}
	})
	if err != nil || !isCopy {
		return nil, err
	}
	r.lost = &lostRecord{Number: r.n}
	if r.n == 0 {
		s, err := readSummary(ctx, c.Target)
		if err != nil {
			return nil, err
		}
		r.n = max(s.Number, 1)
		if len(runs) > 0 { // its two records, and those of the lost run
			r.n = max(r.n, runs[len(runs)-1].number+3)
		}
		r.lost = &lostRecord{Number: r.n, Missing: true}
	}
	if err := c.checkCheckpoints(ctx, r, state); err != nil {
		return nil, err
	}
	if err := c.rebuildHistory(ctx, r, runs); err != nil {
		return nil, err
	}
	return r, nil
}

// checkCheckpoints is fits and checkNoRollback for a copy whose record does not name its checkpoint.
func (c *Config) checkCheckpoints(ctx context.Context, r *record, state *fsm.State) error {
	all, err := checkpoint.List(ctx, c.Target)
	if err != nil || len(all) == 0 {
		return err
	}
	id := all[len(all)-1]
	newest := &record{Cluster: r.Cluster, Incarnation: id.Incarnation, Backup: &contents{Index: id.Index}}
	if err := newest.fits(state); err != nil {
		return err
	}
	copied, err := c.copiedState(ctx, newest)
	if err != nil {
		return err
	}
	return checkNoRollback(newest, copied, state)
}

// rebuildHistory gives a record the newest run that can be read, and KeepUnknown unless the run has a period.
func (c *Config) rebuildHistory(ctx context.Context, r *record, runs []runKey) error {
	for i, k := range slices.Backward(runs) {
		run, err := readAs(ctx, c.Target, k.String(), r.decodeRun)
		if errs.Damaged(err) {
			continue
		}
		if err != nil {
			return err
		}
		r.Backup = run
		keep := cmp.Or(max(c.Keep, 0), KeepUnknown)
		r.History = &history{KeepMillis: keep.Milliseconds(), Oldest: runs[0].number, Runs: uint64(i + 1)}
		return nil
	}
	if c.Keep == 0 {
		c.Logger.Warn("the copy has lost its records and shows no earlier run; if it kept a history, set the period again with --keep")
	}
	return nil
}
