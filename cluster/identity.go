package cluster

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/wpd-io/wpd/cluster/raftstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/checked"
)

// wpd's keys in Raft's stable store, beside Raft's own CurrentTerm, LastVoteTerm and
// LastVoteCand. Each value is written atomically, with one fsync.
var (
	keySelf = []byte("wpd/self")
	keyBoot = []byte("wpd/boot")
)

const recordVersion = 1 // the format version of self, boot, and the JSON objects in the bucket

// self is this node's stored identity. It is created with the data directory. Cluster, Joined
// and Probe may change until there is metadata; after that only BucketURL does.
type self struct {
	Version   int    `json:"version"`
	Name      string `json:"name"`
	Identity  string `json:"identity"`
	Cluster   string `json:"cluster"` // final once cluster.json has the same id
	BucketURL string `json:"bucket"`  // for messages
	// Joined says that another node created Cluster, so this node must never found it again.
	Joined bool `json:"joined,omitempty"`
	// Probe is the nonce in this node's probe object; see checked.ProbeRecord.
	Probe string `json:"probe,omitempty"`

	cluster fragment.ClusterID
}

// identitySuffixBytes is how much longer an identity is than the name.
const identitySuffixBytes = 1 + 2*8

// boot is the stored record of this node's latest start.
type boot struct {
	Version int    `json:"version"`
	Number  uint64 `json:"boot"`
	Nonce   string `json:"nonce"`
	Claimed bool   `json:"claimed"` // this node is known to have created its boot object
	// Process is kept here because a later start may have to create the same object again.
	Process checked.Process `json:"process,omitzero"`

	nonce fragment.Nonce
}

// loadSelf returns the data directory's identity. If there is none, it generates one and
// stores it durably, before any other node can learn of it.
func loadSelf(s raft.StableStore, c Config) (self, error) {
	me, found, err := readSelf(s, c)
	if err == nil && !found {
		return newSelf(s, c)
	}
	return me, err
}

// readSelf returns the data directory's identity, if it has one.
func readSelf(s raft.StableStore, c Config) (me self, found bool, err error) {
	found, err = getJSON(s, keySelf, &me)
	switch {
	case err != nil || !found:
		return me, false, err
	case me.Version > recordVersion:
		return me, true, &VersionError{What: "the identity in data directory " + c.Dir, Have: me.Version, Known: recordVersion}
	case c.Name != "" && me.Name != c.Name:
		return me, true, &NameError{Dir: c.Dir, Have: me.Name, Want: c.Name}
	}
	if me.cluster, err = fragment.ParseClusterID(me.Cluster); err != nil {
		return me, true, &DataDirError{Dir: c.Dir, Reason: "has a damaged identity", Err: err}
	}
	return me, true, nil
}

func newSelf(s raft.StableStore, c Config) (self, error) {
	me := self{Version: recordVersion, Name: cmp.Or(c.Name, nameDefault), BucketURL: c.BucketURL}
	me.Identity = newIdentity(me.Name)
	random(me.cluster[:])
	me.Cluster = me.cluster.String()
	return me, setJSON(s, keySelf, me)
}

// newIdentity returns the name with a random suffix.
func newIdentity(name string) string {
	var suffix [8]byte
	random(suffix[:])
	return name + "-" + hex.EncodeToString(suffix[:])
}

// loadBoot returns the latest start, Number 0 if this is the first.
func loadBoot(s raft.StableStore, dir string) (boot, error) {
	var b boot
	found, err := getJSON(s, keyBoot, &b)
	if err != nil || !found {
		return b, err
	}
	if b.Version > recordVersion {
		return b, &VersionError{What: "the boot record in data directory " + dir, Have: b.Version, Known: recordVersion}
	}
	if b.nonce, err = parseNonce(b.Nonce); err != nil {
		return b, &DataDirError{Dir: dir, Reason: "has a damaged boot record", Err: err}
	}
	return b, nil
}

// adopt durably records that this node belongs to a cluster that another node created.
func (me self) adopt(s raft.StableStore, cluster fragment.ClusterID) (self, error) {
	if me.cluster == cluster {
		return me, nil
	}
	me.cluster, me.Cluster, me.Joined = cluster, cluster.String(), true
	return me, setJSON(s, keySelf, me)
}

// probe returns the nonce for the probe object. The first call generates and stores it.
func (me self) probe(s raft.StableStore) (self, fragment.Nonce, error) {
	if me.Probe != "" {
		n, err := parseNonce(me.Probe)
		return me, n, err
	}
	var n fragment.Nonce
	random(n[:])
	me.Probe = n.String()
	return me, n, setJSON(s, keySelf, me)
}

// next returns the start after this one, with a nonce of its own.
func (b boot) next() boot {
	next := boot{Version: recordVersion, Number: b.Number + 1}
	random(next.nonce[:])
	next.Nonce = next.nonce.String()
	return next
}

// increment durably stores the next boot, before any other node can learn of it.
func (b boot) increment(s raft.StableStore, p checked.Process) (boot, error) {
	next := b.next()
	next.Process = p
	return next, setJSON(s, keyBoot, next)
}

// random fills b; crypto/rand.Read does not fail.
func random(b []byte) { _, _ = rand.Read(b) }

func parseNonce(s string) (fragment.Nonce, error) {
	var n fragment.Nonce
	if len(s) != hex.EncodedLen(len(n)) {
		return n, fmt.Errorf("nonce %q: want %d hexadecimal digits", s, hex.EncodedLen(len(n)))
	}
	if _, err := hex.Decode(n[:], []byte(s)); err != nil {
		return fragment.Nonce{}, fmt.Errorf("nonce %q: %w", s, err)
	}
	return n, nil
}

// getJSON reports false if the key is not there.
func getJSON(s raft.StableStore, key []byte, v any) (bool, error) {
	b, err := s.Get(key)
	if raftstore.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read %s: %w", key, err)
	}
	if err := json.Unmarshal(b, v); err != nil {
		return false, fmt.Errorf("read %s: %w", key, err)
	}
	return true, nil
}

func setJSON(s raft.StableStore, key []byte, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("write %s: %w", key, err)
	}
	if err := raftstore.Guard(func() error { return s.Set(key, b) }); err != nil {
		return fmt.Errorf("write %s: %w", key, err)
	}
	return nil
}

// nameOf returns the name that an identity begins with.
func nameOf(identity string) string {
	return identity[:max(0, len(identity)-identitySuffixBytes)]
}
