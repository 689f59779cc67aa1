package backup

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

// readCheckpoint reads one of the target's checkpoints. It shares the records of unchanged logs with the last snapshot.
func (c *Config) readCheckpoint(ctx context.Context, id checkpoint.ID) (*fsm.State, error) {
	return checkpoint.Read(ctx, c.Target, id, c.current)
}

// copiedState returns the metadata of the copy's backup; nil if it has none, or if they are damaged.
func (c *Config) copiedState(ctx context.Context, last *record) (*fsm.State, error) {
	if last.Backup == nil {
		return nil, nil
	}
	s, err := c.readCheckpoint(ctx, checkpoint.ID{Incarnation: last.Incarnation, Index: last.Backup.Index})
	if errs.Damaged(err) {
		c.Logger.Warn("the whole copy is rechecked, because its checkpoint cannot be read", "err", err)
		return nil, nil
	}
	return s, err
}

// checkNoRollback refuses a cluster that has less of a chain than the copy. Within one incarnation a chain only grows, so
// the cluster's disks went back in time, or its bucket lost objects. The copy then has the only version of those entries.
// copied are the metadata of last, and may be nil.
func checkNoRollback(last *record, copied, now *fsm.State) error {
	if last.Backup == nil {
		return nil
	}
	for epoch, end := range last.Backup.Tails {
		if is, known := now.Chain(fragment.Epoch(epoch)); known && is.State == fsm.ChainSealed && is.Seal.At < end {
			return refuseRollback(is.Epoch)
		}
	}
	if copied == nil {
		return nil
	}
	for was := range copied.Chains() {
		if is, known := now.Chain(was.Epoch); was.Epoch > now.HighestEpoch() || known && !continues(was, is) {
			return refuseRollback(was.Epoch)
		}
	}
	return nil
}

// continues reports whether a chain can have become is after it had been was.
func continues(was, is *fsm.Chain) bool {
	if was.State == fsm.ChainSealed {
		return is.State == fsm.ChainSealed && is.Seal.At == was.Seal.At
	}
	return max(chainmeta.CutsEnd(is), is.Seal.At) >= chainmeta.CutsEnd(was)
}

func refuseRollback(e fragment.Epoch) error {
	return refuse("the target has objects of chain %d that the cluster's bucket has lost and replaced with a seal, or never had: "+
		"were its disks rolled back? Keep the target"+elsewhere, uint64(e))
}
