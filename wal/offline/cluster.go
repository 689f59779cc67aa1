package offline

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/checked"
)

// findCluster returns the cluster that the bucket belongs to. cluster.json has no checksum, so a digit of its id may
// have changed unnoticed. It is therefore compared with the headers of chain objects, which have checksums.
func findCluster(ctx context.Context, store segment.Store) (fragment.ClusterID, error) {
	var id fragment.ClusterID
	_, _, err := checked.ReadRecord(ctx, store, fragment.ClusterKey, func(r checked.ClusterRecord) (err error) {
		if id, err = fragment.ParseClusterID(r.Cluster); err != nil {
			return &checked.RecordError{Object: fragment.ClusterKey, Reason: err.Error()}
		}
		other, err := contradicted(ctx, store, id)
		if err != nil || other.IsZero() {
			return err
		}
		return &checked.RecordError{Object: fragment.ClusterKey, Reason: fmt.Sprintf("names cluster %s, and the chains are of cluster %s", id, other)}
	})
	if err != nil {
		return fragment.ClusterID{}, err
	}
	return id, nil
}

// witnesses is how many chain objects are read in search of one that agrees with cluster.json. A few may be damaged, or
// belong to another cluster.
const witnesses = 16

// contradicted returns the cluster of the first chain objects, if none of them belongs to cluster id.
func contradicted(ctx context.Context, store segment.Store, id fragment.ClusterID) (other fragment.ClusterID, err error) {
	asked := 0
	for key, err := range store.List(ctx, fragment.ChainsPrefix(), "") {
		if err != nil {
			return other, fmt.Errorf("list %s: %w", fragment.ChainsPrefix(), err)
		}
		b, _, err := store.ReadRange(ctx, key, 0, 2*fragment.FootLen) // a header is shorter
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return other, errs.Object("read", key, err)
		}
		if h, err := fragment.DecodeHead(b); err == nil {
			if h.Cluster == id {
				return fragment.ClusterID{}, nil
			}
			other = h.Cluster
		}
		if asked++; asked == witnesses {
			break
		}
	}
	return other, nil
}
