package recovery

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/wpd-io/wpd/blobstore/overlay"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/wal/offline"
)

// witnesses is how many objects of chains must not contradict each other about the bucket's cluster.
const witnesses = 16

// assumeClusterObject lets the recovery see an intact cluster.json if the bucket's is lost or damaged. The founders
// are left out: only nodes of the first incarnation need them.
func (r *Recovery) assumeClusterObject(ctx context.Context) error {
	if r.convert { // a conversion repairs nothing
		return nil
	}
	// A Finder compares the object with the chains, because it has no checksum.
	compared := &comparedClusterObject{Store: r.view}
	_, err := offline.NewFinder(ctx, compared, offline.Options{})
	if err == nil {
		compared.verified = true
		r.bucket.Store = compared
	}
	if !errs.Damaged(err) {
		return nil // cluster.OpenRecovery reads it, and reports any failure
	}
	id, err := r.clusterOfView(ctx)
	if err != nil || id.IsZero() {
		return err
	}
	foundedStateless, err := metalog.InUse(ctx, r.view, 1)
	if err != nil {
		return err
	}
	r.clusterObject = fmt.Appendf(nil, `{"version":1,"cluster":%q}`+"\n", id)
	if foundedStateless {
		r.clusterObject = fmt.Appendf(nil, `{"version":2,"cluster":%q,"stateless":true}`+"\n", id)
	}
	assumed := overlay.New(r.view, overlay.Options{})
	assumed.PutIfAbsent(fragment.ClusterKey, r.clusterObject)
	r.bucket.Store = assumed
	return nil
}

// comparedClusterObject is a store that compares responses for cluster.json with the one that a Finder has verified.
// Package cluster has nothing to compare them with, and would take an id that was damaged in transit for the cluster's.
type comparedClusterObject struct {
	segment.Store
	data     []byte // the last response before verified was set
	verified bool   // set before any concurrent use
}

var errOtherResponse = errors.New("the response differs from an earlier one")

func (c *comparedClusterObject) ReadRange(ctx context.Context, key string, offset, length int64) (data []byte, size int64, err error) {
	if key != fragment.ClusterKey || offset != 0 || length != fragment.OwnBytesMax {
		return c.Store.ReadRange(ctx, key, offset, length)
	}
	data, err = checked.Twice(func() (data []byte, err error) {
		data, size, err = c.Store.ReadRange(ctx, key, offset, length)
		if err == nil && c.verified && !slices.Equal(data, c.data) {
			err = checked.Doubt(errOtherResponse)
		}
		return data, err
	})
	if !c.verified {
		c.data = slices.Clone(data)
	}
	if errors.Is(err, errOtherResponse) { // the earlier one was damaged, in a field that a Finder ignores
		return data, size, nil
	}
	return data, size, err
}

// clusterOfView returns the cluster without a look at cluster.json; zero if nothing else names it.
func (r *Recovery) clusterOfView(ctx context.Context) (fragment.ClusterID, error) {
	if v, isCopy := r.view.(*backup.View); isCopy {
		return fragment.ParseClusterID(v.Run().Cluster)
	}
	id, err := clusterOfChains(ctx, r.view)
	if err != nil || !id.IsZero() {
		return id, err
	}
	return clusterOfMetadata(ctx, r.view)
}

// restoreClusterObject stores what assumeClusterObject has assumed, if anything.
func (r *Recovery) restoreClusterObject(ctx context.Context) error {
	if r.clusterObject == nil {
		return nil
	}
	if err := r.store.Delete(ctx, fragment.ClusterKey); err != nil {
		return errs.Object("delete the damaged", fragment.ClusterKey, err)
	}
	if err := r.view.Create(ctx, fragment.ClusterKey, r.clusterObject); err != nil {
		return errs.Object("create", fragment.ClusterKey, err)
	}
	r.bucket.Store = r.view
	return nil
}

// removeDamagedKeyStoreObject deletes the bucket's copy of the key store's root if it names no store. The next
// start writes it again, after it has checked that the store has the logs' keys.
func (r *Recovery) removeDamagedKeyStoreObject(ctx context.Context) error {
	_, err := checked.Twice(func() ([]byte, error) {
		data, _, err := r.store.ReadRange(ctx, keys.StoreObject, 0, fragment.OwnBytesMax)
		if err == nil && keystore.DamagedRoot(data) {
			return nil, fragment.ErrCorrupt
		}
		return data, err
	})
	switch checked.VerdictOf(err) {
	case checked.Intact, checked.Missing:
		return nil
	case checked.Unanswered:
		return errs.Object("read", keys.StoreObject, err)
	}
	r.cfg.Logger.Warn("deleting a damaged object, which the next start writes again", "key", keys.StoreObject)
	if err := r.store.Delete(ctx, keys.StoreObject); err != nil {
		return errs.Object("delete the damaged", keys.StoreObject, err)
	}
	return nil
}

// clusterOfMetadata returns the cluster of the newest checkpoint or of the records; zero if neither can be read.
func clusterOfMetadata(ctx context.Context, store segment.Store) (fragment.ClusterID, error) {
	s, err := metalog.Load(ctx, store, nil)
	if errs.Damaged(err) {
		return fragment.ClusterID{}, nil
	}
	if err != nil {
		return fragment.ClusterID{}, err
	}
	return s.Cluster().ID, nil
}

// clusterOfChains returns the cluster in the headers of the first chain objects; zero if there is none.
func clusterOfChains(ctx context.Context, store segment.Store) (id fragment.ClusterID, _ error) {
	seen := 0
	for key, err := range store.List(ctx, fragment.ChainsPrefix(), "") {
		if err != nil {
			return id, fmt.Errorf("list %s: %w", fragment.ChainsPrefix(), err)
		}
		b, _, err := store.ReadRange(ctx, key, 0, fragment.HeadLen)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return id, errs.Object("read", key, err)
		}
		if h, err := fragment.DecodeHead(b); err == nil {
			if !id.IsZero() && h.Cluster != id {
				return id, fmt.Errorf("%s is lost, and the chains are of two clusters, %s and %s: wpd verify names the objects that do not belong", fragment.ClusterKey, id, h.Cluster)
			}
			id = h.Cluster
		}
		if seen++; seen == witnesses {
			break
		}
	}
	return id, nil
}
