package offline

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/storage/checkpoint"
	"github.com/wpd-io/wpd/internal/storage/metalog"
)

// loadRecords replaces b.meta with what a stateless node would start from, if the bucket has one.
// If that is damaged, the checkpoint stays.
func (b *Bucket) loadRecords(ctx context.Context) error {
	b.recordDamage = nil
	used, err := metalog.InUse(ctx, b.store, b.meta.id.Incarnation)
	if err != nil || !used {
		return err
	}
	s, err := metalog.Load(ctx, b.store)
	if err == nil {
		err = b.ownCheckpoint(s)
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
		b.checkpoint.Key = metalog.Prefix
	}
	return nil
}

// records reports what keeps a stateless node from starting.
func (v *verifier) records() {
	if v.recordDamage == nil {
		return
	}
	p := Problem{Kind: kindOf(v.recordDamage), Object: metalog.Prefix, Detail: v.recordDamage.Error()}
	if damage := metalog.DamagedRecord(v.recordDamage); damage != nil {
		p.Object, p.Detail = damage.Object, damage.Reason
	}
	p.Detail += "; no stateless node starts until it is put back, or until wpd cluster recover --stateless has run"
	v.r.problem(p)
}

// isOfStatelessNode reports whether a key is that of a record or a stop request.
func isOfStatelessNode(key string) bool {
	_, isRecord := metalog.ParseKey(key)
	return isRecord || metalog.IsStopKey(key)
}
