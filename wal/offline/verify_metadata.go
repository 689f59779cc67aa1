package offline

import (
	"context"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/copies"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/segment/checked"
)

// recoveryBase is the newest metadata that a recovery is known to find. It is not used for a running cluster.
type recoveryBase struct {
	id     checkpoint.ID // zero if there are none
	backup string        // the URL of the backup that has them; "" if the bucket does
}

// describeCluster adds to the report of a cluster's own, damaged bucket what its next step depends on.
func (v *verifier) describeCluster(ctx context.Context) error {
	if !v.r.Damaged() || v.Bucket.run != nil {
		return nil
	}
	v.meta.inState(v.r.describeCluster)
	if v.opts.Metadata != nil {
		return nil
	}
	interim, _, err := checkpoint.Newest(ctx, checkpoint.InterimAfter(v.store, v.r.base.id))
	if err != nil && !errs.Damaged(err) && !isNewer(err) { // those are among the problems
		return fmt.Errorf("read the interim checkpoints: %w", err)
	}
	if interim != nil && v.ownCheckpoint(interim) == nil {
		v.r.describeCluster(interim)
	}
	return nil
}

func (r *Report) describeCluster(s *fsm.State) {
	r.base.id = checkpoint.Of(s)
	r.FeatureLevel = s.Cluster().Feature
	r.Backups = nil
	for _, b := range fsm.BackupTargets(s) {
		if b.Target != "" {
			r.Backups = append(r.Backups, Backup{URL: b.Target, Time: time.UnixMicro(int64(b.Time)).UTC()})
		}
	}
}

// compareMetadata notes a backup whose metadata are newer than any that the report knows of.
func (r *Report) compareMetadata(ctx context.Context, url string, b *copies.Backup) error {
	if r.Live {
		return nil
	}
	s, err := b.Metadata(ctx)
	if s != nil && checkpoint.Of(s).Compare(r.base.id) > 0 {
		r.base = recoveryBase{id: checkpoint.Of(s), backup: url}
	}
	return err
}

// metadataAdvice says where a recovery gets the metadata that the bucket lacks; "" if it lacks none.
func (r *Report) metadataAdvice() string {
	switch {
	case r.base.backup != "":
		return " The backup " + r.base.backup + " has newer metadata than the bucket, so a recovery needs it as --from."
	case !r.Live && r.base.id == checkpoint.ID{}:
		return " The bucket has no metadata left. Only a node's data directory or a backup saves the names, topics, settings and cursors:" +
			" before you recover, look for one, and search a backup with wpd verify --backup URL."
	}
	return ""
}

// keyStoreObject checks the bucket's copy of the key store's root. A start writes a missing one again.
func (v *verifier) keyStoreObject(ctx context.Context) error {
	if v.Bucket.run != nil {
		return nil
	}
	type rootRecord struct {
		Version    int     `json:"version"`
		ClusterKey keys.ID `json:"cluster_key"`
	}
	const version = 1
	root, size, err := checked.ReadRecord(ctx, v.store, keys.StoreObject, func(r rootRecord) error {
		if r.Version < version || r.ClusterKey.IsZero() {
			return fragment.ErrCorrupt
		}
		return nil
	})
	switch verdict := checked.VerdictOf(err); {
	case verdict == checked.Unanswered:
		return err
	case verdict == checked.Damaged && root.Version <= version:
		v.problem(Problem{Kind: KindCorrupt, Object: keys.StoreObject, Detail: fmt.Sprintf(
			"its %d bytes name no key store, so no node starts; the key store has an intact object with this key", size)})
	}
	return nil
}
