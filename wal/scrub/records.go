package scrub

import (
	"context"

	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/offline"
)

// checkRecords reads what the next start of a stateless node would read. It is not paced, because
// collection would overtake a slow replay.
func (x *Scrubber) checkRecords(ctx context.Context) error { return x.checkOne(ctx, x.recordsProblem) }

func (x *Scrubber) recordsProblem(ctx context.Context) (*offline.Problem, error) {
	var applied checkpoint.ID
	x.cfg.Meta.View(func(m *fsm.State) { applied = checkpoint.Of(m) })
	stored, err := x.loadStored(ctx)
	if err == nil {
		err = metalog.CheckReaches(stored, applied)
	}
	if !errs.Damaged(err) {
		return nil, err
	}
	p := offline.Problem{Kind: offline.KindCorrupt, Object: metalog.Prefix, Detail: err.Error()}
	if damage := metalog.DamagedRecord(err); damage != nil {
		p.Object, p.Detail = damage.Object, damage.Reason
	}
	p.Detail += "; the next start needs it, so run wpd gc run now, which writes a checkpoint in its place"
	return &p, nil
}

// loadStored reads the metadata from the bucket. They share the records of logs with those in memory.
func (x *Scrubber) loadStored(ctx context.Context) (*fsm.State, error) {
	frozen, err := x.cfg.Meta.FreezeApplied()
	if err != nil {
		return nil, err
	}
	return metalog.Load(ctx, x.cfg.Store, frozen.Copy())
}
