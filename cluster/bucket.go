package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/checked"
)

// clusterObject is the content of cluster.json, with the cluster's id parsed.
type clusterObject struct {
	checked.ClusterRecord
	id fragment.ClusterID
}

// founded reports whether an identity is among the founders.
func (c clusterObject) founded(identity string) bool {
	return slices.ContainsFunc(c.Founders, func(f checked.Founder) bool { return f.Identity == identity })
}

// createJSON creates an object; see Objects.Create for its error.
func createJSON(ctx context.Context, o Objects, key string, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return o.Create(ctx, key, append(b, '\n'))
}

// readJSON decodes an object into v, and reports false if it does not exist. It returns a
// *BucketError if the object is damaged or not wpd's.
func readJSON[T any](ctx context.Context, o Objects, key string, v *T) (found bool, err error) {
	*v, _, err = checked.ReadRecord[T](ctx, o, key, nil)
	return foundRecord(err)
}

// foundRecord converts the error of checked.ReadRecord to the results of readJSON.
func foundRecord(err error) (found bool, _ error) {
	if damage, ok := errors.AsType[*checked.RecordError](err); ok {
		return true, &BucketError{Key: damage.Object, Reason: "is damaged or not one of wpd's: " + damage.Reason}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// readCluster returns the cluster that the bucket belongs to, zero if it
// belongs to none.
func readCluster(ctx context.Context, o Objects) (fragment.ClusterID, error) {
	c, err := readClusterObject(ctx, o)
	return c.id, err
}

func readClusterObject(ctx context.Context, o Objects) (c clusterObject, err error) {
	c.ClusterRecord, _, err = checked.ReadRecord(ctx, o, fragment.ClusterKey, func(r checked.ClusterRecord) (err error) {
		if r.Version > clusterVersionStateless {
			return checked.Doubt(&VersionError{What: "object " + fragment.ClusterKey, Have: r.Version, Known: clusterVersionStateless})
		}
		if c.id, err = fragment.ParseClusterID(r.Cluster); err != nil || c.id.IsZero() {
			return &checked.RecordError{Object: fragment.ClusterKey, Reason: fmt.Sprintf("it names the cluster %.64q", r.Cluster)}
		}
		return nil
	})
	if found, err := foundRecord(err); err != nil || !found {
		return clusterObject{}, err
	}
	return c, nil
}

// claimBucket checks that the bucket belongs to this node's cluster. If the data directory is
// fresh, which means that it has no metadata yet, it first tries to found a single-node
// cluster. No other directory may do that, or an emptied or wrong bucket would pass for a new
// one.
func claimBucket(ctx context.Context, c Config, me self, fresh bool) error {
	if fresh {
		err := createJSON(ctx, c.Bucket, fragment.ClusterKey, checked.ClusterRecord{Version: recordVersion, Cluster: me.Cluster})
		if err == nil {
			return nil
		}
		if !errors.Is(err, fs.ErrExist) {
			return fmt.Errorf("create %s: %w", fragment.ClusterKey, err)
		}
	}
	there, err := readCluster(ctx, c.Bucket)
	if err != nil {
		return err
	}
	if there == me.cluster {
		return nil
	}
	refusal := &OtherClusterError{Dir: c.Dir, BucketURL: c.BucketURL, Fresh: fresh, Bucket: there, WasURL: me.BucketURL}
	if !fresh {
		refusal.Mine = me.cluster
	}
	return refusal
}

// refuseLostCluster keeps a new node from founding a cluster on another's chains. A cluster creates
// cluster.json before its first chain, so the listing comes first.
func refuseLostCluster(ctx context.Context, c Config) error {
	chain, _, err := findEpoch(ctx, c.Bucket, 0)
	if err != nil || chain == "" {
		return err
	}
	there, err := readCluster(ctx, c.Bucket)
	if err != nil || !there.IsZero() {
		return err
	}
	lost := &BucketError{Key: fragment.ClusterKey, Reason: fmt.Sprintf("is lost from %s, which has the object %s of a cluster", c.BucketURL, chain)}
	return fmt.Errorf("%w: %w", lost, fs.ErrNotExist)
}

// createBoot creates the object of a boot. It also succeeds if the same object exists. If a
// different one does, it returns a *CopiedError.
func createBoot(ctx context.Context, c Config, me self, b boot) error {
	key := fragment.BootKey(me.Identity, b.Number)
	err := createJSON(ctx, c.Bucket, key, checked.BootRecord{
		Version: recordVersion, Cluster: me.Cluster, Identity: me.Identity, Boot: b.Number, Nonce: b.Nonce, Process: b.Process,
	})
	if errors.Is(err, fs.ErrExist) {
		return &CopiedError{Dir: c.Dir, Identity: me.Identity, Boot: b.Number, Key: key}
	}
	if err != nil {
		return fmt.Errorf("create %s: %w", key, err)
	}
	return nil
}

// checkBoots returns a *CopiedError if the bucket has a later boot of this identity than b.
func checkBoots(ctx context.Context, c Config, me self, b boot) error {
	own, prefix := fragment.BootKey(me.Identity, b.Number), fragment.NodePrefix(me.Identity)
	for key, err := range c.Bucket.List(ctx, prefix, own) {
		if err != nil {
			return fmt.Errorf("list %s: %w", prefix, err)
		}
		if _, _, err := fragment.ParseBootKey(key); err == nil && key > own {
			return &CopiedError{Dir: c.Dir, Identity: me.Identity, Boot: b.Number, Key: key}
		}
	}
	return nil
}

// findEpoch looks for a chain above the highest epoch that the metadata has granted, and
// returns one of its keys. The listing skips all lower chains, so it costs one request.
func findEpoch(ctx context.Context, o Objects, highest fragment.Epoch) (key string, e fragment.Epoch, err error) {
	// With a zero appended, the epoch sorts after every object of the highest chain and before
	// the next chain.
	after := fragment.ChainsPrefix() + highest.String() + "0"
	for key, err := range o.List(ctx, fragment.ChainsPrefix(), after) {
		if err != nil {
			return "", 0, fmt.Errorf("list %s: %w", fragment.ChainsPrefix(), err)
		}
		// Foreign keys are ignored here; wpd verify reports them.
		if e, _, err := fragment.ParseChainKey(key); err == nil && e > highest {
			return key, e, nil
		}
	}
	return "", 0, nil
}
