package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/ownjson"
)

// clusterObject is the content of cluster.json. Founders are the first voters. Each founder
// that has no metadata yet may bootstrap Raft with exactly this list. The list is empty if the
// cluster began without a network.
type clusterObject struct {
	Version  int       `json:"version"`
	Cluster  string    `json:"cluster"`
	Founders []founder `json:"founders,omitempty"`
	// Stateless says that the first incarnation keeps its metadata in the bucket.
	Stateless bool `json:"stateless,omitempty"`

	id fragment.ClusterID
}

// founder is one of the first voters.
type founder struct {
	Identity string `json:"identity"`
	Raft     string `json:"raft"` // its Raft address when the cluster was founded
}

// founded reports whether an identity is among the founders.
func (c clusterObject) founded(identity string) bool {
	return slices.ContainsFunc(c.Founders, func(f founder) bool { return f.Identity == identity })
}

// probeObject is the content of nodes/<identity>/probe. It proves that new nodes share a
// bucket before they have a cluster: each node gossips its nonce, and the others compare that
// with the object.
type probeObject struct {
	Version  int    `json:"version"`
	Identity string `json:"identity"`
	Nonce    string `json:"nonce"`
}

// bootObject is the content of nodes/<identity>/<boot>. The nonce lets a node recognize its
// own object if the response to the create was lost.
type bootObject struct {
	Version  int     `json:"version"`
	Cluster  string  `json:"cluster"`
	Identity string  `json:"identity"`
	Boot     uint64  `json:"boot"`
	Process  process `json:"process,omitzero"`
	// Nonce must come last: a create compares only the length and both ends of an existing object.
	Nonce string `json:"nonce"`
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
func readJSON(ctx context.Context, o Objects, key string, v any) (found bool, err error) {
	b, size, err := o.ReadRange(ctx, key, 0, fragment.OwnBytesMax)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err != nil:
		return false, errs.Object("read", key, err)
	case size > fragment.OwnBytesMax:
		return true, &BucketError{Key: key, Reason: fmt.Sprintf("has %d bytes and is not one of wpd's", size)}
	}
	if err := ownjson.Unmarshal(b, v); err != nil {
		return true, &BucketError{Key: key, Reason: fmt.Sprintf("is damaged or not one of wpd's: %v", err)}
	}
	return true, nil
}

// readCluster returns the cluster that the bucket belongs to, zero if it
// belongs to none.
func readCluster(ctx context.Context, o Objects) (fragment.ClusterID, error) {
	c, err := readClusterObject(ctx, o)
	return c.id, err
}

func readClusterObject(ctx context.Context, o Objects) (c clusterObject, err error) {
	found, err := readJSON(ctx, o, fragment.ClusterKey, &c)
	if err != nil || !found {
		return clusterObject{}, err
	}
	if c.Version > clusterVersionStateless {
		return clusterObject{}, &VersionError{What: "object " + fragment.ClusterKey, Have: c.Version, Known: clusterVersionStateless}
	}
	c.id, err = fragment.ParseClusterID(c.Cluster)
	if err != nil || c.id.IsZero() {
		return clusterObject{}, &BucketError{Key: fragment.ClusterKey, Reason: fmt.Sprintf("is damaged or not one of wpd's: it names the cluster %.64q", c.Cluster)}
	}
	return c, nil
}

// claimBucket checks that the bucket belongs to this node's cluster. If the data directory is
// fresh, which means that it has no metadata yet, it first tries to found a single-node
// cluster. No other directory may do that, or an emptied or wrong bucket would pass for a new
// one.
func claimBucket(ctx context.Context, c Config, me self, fresh bool) error {
	if fresh {
		err := createJSON(ctx, c.Bucket, fragment.ClusterKey, clusterObject{Version: recordVersion, Cluster: me.Cluster})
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
	err := createJSON(ctx, c.Bucket, key, bootObject{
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
