package checked

import (
	"context"
	"encoding/hex"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
)

// ClusterRecord is the content of cluster.json.
type ClusterRecord struct {
	Version int    `json:"version"`
	Cluster string `json:"cluster"`
	// Founders are the first voters. Each founder that has no metadata yet may bootstrap Raft with exactly this
	// list. The list is empty if the cluster began without a network.
	Founders []Founder `json:"founders,omitempty"`
	// Stateless says that the first incarnation keeps its metadata in the bucket.
	Stateless bool `json:"stateless,omitempty"`
}

// Founder is one of the first voters.
type Founder struct {
	Identity string `json:"identity"`
	Raft     string `json:"raft"` // its Raft address when the cluster was founded
}

// BootRecord is the content of nodes/<identity>/<boot>. The nonce lets a node recognize its
// own object if the response to the create was lost.
type BootRecord struct {
	Version  int     `json:"version"`
	Cluster  string  `json:"cluster"`
	Identity string  `json:"identity"`
	Boot     uint64  `json:"boot"`
	Process  Process `json:"process,omitzero"`
	// Nonce must come last: a create compares only the length and both ends of an existing object.
	Nonce string `json:"nonce"`
}

// Process says where a boot ran. A recovery reads it to find nodes that still run, and a backup to recognize a clone.
type Process struct {
	Host   string `json:"host,omitempty"`
	PID    int    `json:"pid,omitempty"`
	Dir    string `json:"data_dir,omitempty"`
	GRPC   string `json:"grpc,omitempty"`
	Bucket string `json:"bucket,omitempty"` // URL, without secrets
}

// ProbeRecord is the content of nodes/<identity>/probe. It proves that new nodes share a
// bucket before they have a cluster: each node gossips its nonce, and the others compare that
// with the object.
type ProbeRecord struct {
	Version  int    `json:"version"`
	Identity string `json:"identity"`
	Nonce    string `json:"nonce"`
}

// IncarnationRecord is the content of incarnations/<n>. Every incarnation but the first has
// one, and it is never deleted.
type IncarnationRecord struct {
	Version     int    `json:"version"`
	Cluster     string `json:"cluster"`
	Incarnation uint64 `json:"incarnation"`
	Identity    string `json:"identity"` // the node that claimed the incarnation
	// Stateless says that this incarnation keeps its metadata in the bucket.
	Stateless bool `json:"stateless,omitempty"`
	// Conversion says that the incarnation begins with the complete metadata of the one before.
	Conversion bool `json:"conversion,omitempty"`
	// Nonce is that of the node's boot. It must come last: see BootRecord.
	Nonce string `json:"nonce"`
}

// ReadRecord reads a JSON record, and returns it with its size. Records have no checksum, so only a comparison shows
// that a value is damaged: check, if not nil, makes it. For example, check may be Name.CheckBoot. ReadRecord reads a
// second time as Twice does. Errors: fs.ErrNotExist, *RecordError, those of check; the store's.
func ReadRecord[T any](ctx context.Context, store Store, key string, check func(T) error) (record T, size int64, err error) {
	record, err = Twice(func() (record T, err error) {
		var data []byte
		if data, size, err = store.ReadRange(ctx, key, 0, fragment.OwnBytesMax); err != nil {
			return record, errs.Object("read", key, err)
		}
		return decodeRecord(key, data, size, check)
	})
	return record, size, err
}

// decodeRecord decodes and checks the first bytes of a record, which has size in all.
func decodeRecord[T any](key string, data []byte, size int64, check func(T) error) (record T, err error) {
	if size > fragment.OwnBytesMax {
		return record, &RecordError{Object: key, Reason: fmt.Sprintf("%d bytes, at most %d are ever written", size, fragment.OwnBytesMax)}
	}
	if err := unmarshal(data, &record); err != nil {
		return record, &RecordError{Object: key, Reason: err.Error()}
	}
	if check == nil {
		return record, nil
	}
	return record, check(record)
}

func (n Name) checkRecord(data []byte, size int64) (err error) {
	switch n.Class {
	case Cluster:
		_, err = decodeRecord(n.Key, data, size, n.CheckCluster)
	case Boot:
		_, err = decodeRecord(n.Key, data, size, n.CheckBoot)
	case Incarnation:
		_, err = decodeRecord(n.Key, data, size, n.CheckIncarnation)
	default:
		_, err = decodeRecord[struct{}](n.Key, data, size, nil) // the key store knows its fields
	}
	return err
}

// CheckCluster returns a *RecordError unless r names a cluster, and the name allows that one.
func (n Name) CheckCluster(r ClusterRecord) error {
	if _, err := fragment.ParseClusterID(r.Cluster); err != nil {
		return &RecordError{Object: n.Key, Reason: err.Error()}
	}
	return n.checkOwner(r.Cluster)
}

// CheckBoot returns a *RecordError unless r belongs under the key.
func (n Name) CheckBoot(r BootRecord) error {
	if fragment.BootKey(r.Identity, r.Boot) != n.Key {
		return n.misplacedRecord("holds boot %d of %q", r.Boot, r.Identity)
	}
	return n.checkOwner(r.Cluster)
}

// CheckIncarnation returns a *RecordError unless r belongs under the key.
func (n Name) CheckIncarnation(r IncarnationRecord) error {
	if fragment.IncarnationKey(r.Incarnation) != n.Key {
		return n.misplacedRecord("holds incarnation %d", r.Incarnation)
	}
	return n.checkOwner(r.Cluster)
}

func (n Name) checkOwner(cluster string) error {
	if !n.Cluster.IsZero() && cluster != n.Cluster.String() {
		return n.misplacedRecord("is of cluster %s", cluster)
	}
	return nil
}

func (n Name) misplacedRecord(format string, args ...any) error {
	return &RecordError{Object: n.Key, Reason: fmt.Sprintf(format, args...), Misplaced: true}
}

// NoncesOfTwoBoots reports whether two nonces in hex are intact and differ. The records under nodes/ have no checksum. But
// nonces are random, so two that differ in a single digit are one nonce with a flipped byte.
func NoncesOfTwoBoots(a, b string) bool {
	if _, err := hex.DecodeString(a + b); err != nil || len(a) != len(b) {
		return false
	}
	differing := 0
	for i := range len(a) {
		if a[i] != b[i] {
			differing++
		}
	}
	return differing > 1
}
