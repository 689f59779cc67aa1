package offline

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/ownjson"
	"github.com/wpd-io/wpd/segment"
)

// clusterObject is the part of cluster.json that this package uses.
type clusterObject struct {
	Version int    `json:"version"`
	Cluster string `json:"cluster"`
}

// bootObject is the content of nodes/<identity>/<boot>.
type bootObject struct {
	Version  int    `json:"version"`
	Cluster  string `json:"cluster"`
	Identity string `json:"identity"`
	Boot     uint64 `json:"boot"`
	Nonce    string `json:"nonce"`
}

// incarnationObject is the content of incarnations/<n>.
type incarnationObject struct {
	Version     int    `json:"version"`
	Cluster     string `json:"cluster"`
	Incarnation uint64 `json:"incarnation"`
	Identity    string `json:"identity"`
}

// jsonError: one of the cluster's JSON objects is damaged.
type jsonError struct {
	object, reason string
}

func (e *jsonError) Error() string { return fmt.Sprintf("corrupt: %s: %s", e.object, e.reason) }

func (e *jsonError) Is(target error) bool { return target == fragment.ErrCorrupt }

// readJSON reads a small object into v. Errors: fs.ErrNotExist, *jsonError.
func readJSON(ctx context.Context, store segment.Store, key string, v any) (size int64, err error) {
	data, size, err := store.ReadRange(ctx, key, 0, fragment.OwnBytesMax)
	switch {
	case err != nil:
		return 0, errs.Object("read", key, err)
	case size > fragment.OwnBytesMax:
		return size, &jsonError{key, fmt.Sprintf("%d bytes, at most %d are ever written", size, fragment.OwnBytesMax)}
	}
	if err := ownjson.Unmarshal(data, v); err != nil {
		return size, &jsonError{key, err.Error()}
	}
	return size, nil
}

// readCluster returns the cluster that cluster.json names.
func readCluster(ctx context.Context, store segment.Store) (fragment.ClusterID, error) {
	var c clusterObject
	if _, err := readJSON(ctx, store, fragment.ClusterKey, &c); err != nil {
		return fragment.ClusterID{}, err
	}
	id, err := fragment.ParseClusterID(c.Cluster)
	if err != nil {
		return fragment.ClusterID{}, &jsonError{fragment.ClusterKey, err.Error()}
	}
	return id, nil
}

// findCluster returns the cluster that the bucket belongs to. cluster.json has no checksum, so a digit of its id may
// have changed unnoticed. It is therefore compared with the headers of chain objects, which have checksums.
func findCluster(ctx context.Context, store segment.Store) (fragment.ClusterID, error) {
	id, err := readCluster(ctx, store)
	if err != nil {
		return fragment.ClusterID{}, err
	}
	other, err := contradicted(ctx, store, id)
	if err != nil {
		return fragment.ClusterID{}, err
	}
	if !other.IsZero() {
		return fragment.ClusterID{}, &jsonError{fragment.ClusterKey, fmt.Sprintf("names cluster %s, and the chains are of cluster %s", id, other)}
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
