package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment/checked"
)

// loadRecords replaces b.meta with what a stateless node would start from, if the bucket has one.
// If that is damaged, the checkpoint stays.
func (b *Bucket) loadRecords(ctx context.Context) error {
	b.recordDamage = nil
	b.recorded = checkpoint.ID{}
	used, err := metalog.InUse(ctx, b.store, b.meta.id.Incarnation)
	if err != nil || !used {
		return err
	}
	s, err := metalog.Load(ctx, b.store, nil)
	if err == nil {
		err = b.ownCheckpoint(s)
	}
	if err == nil {
		b.recorded = checkpoint.Of(s)
	}
	switch {
	case errs.Damaged(err) || isNewer(err):
		b.recordDamage = err
		b.checkpoint.Damage = errors.Join(b.checkpoint.Damage, fmt.Errorf("the stateless node's records of later changes are not used: %w", err))
		return nil
	case err != nil:
		return err
	case checkpoint.Of(s).Compare(b.meta.id) > 0:
		b.cluster = s.Cluster().ID
		b.meta = metadataOf(s)
		b.meta.state = s
		b.checkpoint.Key = metalog.Prefix
	}
	return nil
}

// records reports what keeps a stateless node from starting.
func (v *verifier) records(ctx context.Context) error {
	if key := fragment.IncarnationKey(v.recorded.Incarnation); v.recorded.Incarnation > 1 && key > v.lastIncarnation {
		v.lastIncarnation = key
		v.problem(Problem{Kind: KindMissing, Object: key, Detail: "is not there, and no stateless node starts without it"})
	}
	if err := v.checkLastRecord(ctx); errs.Damaged(err) {
		v.recordDamage = err
	} else if err != nil {
		return err
	}
	if v.recordDamage == nil {
		return nil
	}
	p := Problem{Kind: kindOf(v.recordDamage), Object: metalog.Prefix, Detail: v.recordDamage.Error()}
	if damage := metalog.DamagedRecord(v.recordDamage); damage != nil {
		p.Object, p.Detail = damage.Object, damage.Reason
	}
	p.Detail += "; no stateless node starts until it is put back, or until wpd cluster recover --stateless has run. If the node still runs, wpd gc run is enough"
	v.r.problem(p)
	return nil
}

// checkLastRecord compares the end of the records with what a running node has applied, and with what the
// writers of the chains had. Nothing else shows that the last records are lost.
func (v *verifier) checkLastRecord(ctx context.Context) error {
	if v.recorded == (checkpoint.ID{}) {
		return v.checkWithoutRecords(ctx)
	}
	committed := v.recorded
	later := func(id checkpoint.ID) {
		if id.Incarnation == committed.Incarnation {
			committed.Index = max(committed.Index, id.Index)
		}
	}
	later(v.meta.id)
	for _, c := range v.chains {
		later(c.applied)
	}
	if committed == v.recorded {
		return nil
	}
	s, err := metalog.Load(ctx, v.store, nil) // a node that runs may have added records meanwhile
	if err != nil {
		return err
	}
	return metalog.CheckReaches(s, committed)
}

// checkWithoutRecords finds a stateless node that has lost all its records, and needs some. Without them,
// only the cluster's own objects tell its bucket from that of a node with a data directory.
func (v *verifier) checkWithoutRecords(ctx context.Context) error {
	isCopy := v.Bucket.run != nil || v.hasBackupKeys // a backup copies no records
	if isCopy || v.recordDamage != nil {
		return nil
	}
	committed := v.meta.id
	for _, c := range v.chains {
		if c.applied.Compare(committed) > 0 {
			committed = c.applied
		}
	}
	if committed.Index == 0 {
		return nil
	}
	if stateless, err := v.isStateless(ctx); err != nil || !stateless {
		return err
	}
	s, err := metalog.Load(ctx, v.store, nil)
	if err != nil || checkpoint.Of(s).Compare(committed) >= 0 {
		return err
	}
	lost := &fragment.CorruptError{Object: metalog.Prefix, Reason: "has lost all records of the stateless node's metadata"}
	return fmt.Errorf("%w: %w", lost, fs.ErrNotExist)
}

// isStateless reports whether the newest incarnation keeps its metadata in the bucket.
func (v *verifier) isStateless(ctx context.Context) (bool, error) {
	type modeRecord struct {
		Stateless bool `json:"stateless"`
	}
	mode, _, err := checked.ReadRecord[modeRecord](ctx, v.store, cmp.Or(v.lastIncarnation, fragment.ClusterKey), nil)
	if errs.Damaged(err) { // own has reported it
		return false, nil
	}
	return mode.Stateless, err
}

// isOfStatelessNode reports whether a key is that of a record or a stop request.
func isOfStatelessNode(key string) bool {
	_, isRecord := metalog.ParseKey(key)
	return isRecord || metalog.IsStopKey(key)
}
