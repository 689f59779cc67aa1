package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment/checked"
)

// clusterVersionStateless is the version of a cluster.json that a stateless node has created.
// Releases that know no stateless nodes refuse it.
const clusterVersionStateless = 2

// ModeError means that the bucket keeps its metadata elsewhere than the node does. Nothing was done.
type ModeError struct {
	BucketURL string
	// Stateless says that the bucket is a stateless node's. Otherwise its metadata are in data directories.
	Stateless bool
}

func (e *ModeError) Error() string {
	if e.Stateless {
		return fmt.Sprintf("%s belongs to a stateless node, which keeps its metadata there and has no data directory: "+
			"start this node as a stateless one, or stop that node and run wpd cluster convert", e.BucketURL)
	}
	return fmt.Sprintf("%s belongs to a node or cluster that keeps its metadata in data directories: "+
		"a stateless or read-only instance can use it only after wpd cluster convert. "+
		"If a conversion or recovery to a data directory was cut off, run it again first", e.BucketURL)
}

// bucketMode is what a bucket says of its newest incarnation.
type bucketMode struct {
	cluster     fragment.ClusterID // zero: the bucket has none, and the other fields mean nothing
	incarnation uint64
	stateless   bool
}

func readBucketMode(ctx context.Context, o Objects) (bucketMode, error) {
	var founded clusterObject
	var highest uint64
	g, reading := errgroup.WithContext(ctx)
	g.Go(func() (err error) {
		founded, err = readClusterObject(reading, o)
		return err
	})
	g.Go(func() (err error) {
		highest, err = highestIncarnation(reading, o, 0)
		return err
	})
	if err := g.Wait(); err != nil {
		return bucketMode{}, err
	}
	if highest == 0 {
		return bucketMode{cluster: founded.id, incarnation: 1, stateless: founded.Stateless}, nil
	}
	var claimed checked.IncarnationRecord
	if _, err := readJSON(ctx, o, fragment.IncarnationKey(highest), &claimed); err != nil {
		return bucketMode{}, err
	}
	return bucketMode{cluster: founded.id, incarnation: highest, stateless: claimed.Stateless}, nil
}

// refuseStatelessBucket returns a *ModeError if the bucket is a stateless node's.
func (g *raftBackend) refuseStatelessBucket(ctx context.Context) error {
	mode, err := readBucketMode(ctx, g.config.Bucket)
	if err != nil || !mode.stateless {
		return err
	}
	return &ModeError{BucketURL: g.config.BucketURL, Stateless: true}
}

// admits checks that metadata from the bucket are those of its newest incarnation, and that this is stateless.
func (b bucketMode) admits(s *fsm.State, bucketURL string) error {
	have := s.Cluster()
	switch {
	case b.cluster.IsZero():
		lost := &BucketError{Key: fragment.ClusterKey, Reason: fmt.Sprintf("is lost from %s, which has the metadata of cluster %s; wpd cluster recover --stateless writes it again", bucketURL, have.ID)}
		return fmt.Errorf("%w: %w", lost, fs.ErrNotExist)
	case !b.stateless:
		return &ModeError{BucketURL: bucketURL}
	case !have.ID.IsZero() && have.ID != b.cluster:
		return &BucketError{Key: fragment.ClusterKey, Reason: fmt.Sprintf("is damaged: it names cluster %s, but the metadata in the bucket are of cluster %s", b.cluster, have.ID)}
	case have.Incarnation > b.incarnation: // a recovery creates that object before any metadata
		lost := &BucketError{Key: fragment.IncarnationKey(have.Incarnation), Reason: "is lost: wpd verify says whether a backup has it; otherwise run wpd cluster recover --stateless"}
		return fmt.Errorf("%w: %w", lost, fs.ErrNotExist)
	case max(have.Incarnation, 1) != b.incarnation:
		return &BucketError{Key: fragment.IncarnationKey(b.incarnation), Reason: "belongs to a recovery or conversion that is still running or was cut off: let it end, or run it again"}
	}
	return nil
}

// foundStateless creates cluster.json unless another node is faster, and returns what the bucket then says.
func foundStateless(ctx context.Context, o Objects) (bucketMode, error) {
	mode := bucketMode{incarnation: 1, stateless: true}
	random(mode.cluster[:])
	err := createJSON(ctx, o, fragment.ClusterKey, checked.ClusterRecord{Version: clusterVersionStateless, Cluster: mode.cluster.String(), Stateless: true})
	if errors.Is(err, fs.ErrExist) {
		return readBucketMode(ctx, o)
	}
	if err != nil {
		return bucketMode{}, fmt.Errorf("create %s: %w", fragment.ClusterKey, err)
	}
	return mode, nil
}
