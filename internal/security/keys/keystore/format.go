package keystore

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/internal/security/keys"
)

// The objects of a key store. docs/internals/format.md specifies them.
const (
	version = 1
	// versionLater marks a wrapping or a log's key that needs a later cluster key.
	versionLater = 2

	rootKey        = keys.StoreObject // a root
	masterPrefix   = "master/"        // + cluster key id + "/" + generation: a wrapping
	keysPrefix     = "keys/"          // + key id: a logKey
	erasedPrefix   = "erased/"        // + key id: a line feed
	copiesPrefix   = "copies/"        // + key id + "/from/" or "/to/" + key id: a line feed
	ownersPrefix   = "owners/"        // + generation: an Owner
	replacesPrefix = "replaces/"      // + a wrapping's id: a line feed

	objectBytesMax = 64 << 10
)

// root says which cluster key the nodes agreed on. It is never deleted.
type root struct {
	Version    int     `json:"version"`
	ClusterKey keys.ID `json:"cluster_key"`
}

// wrapping is the newest cluster key under one master key.
type wrapping struct {
	Version       int       `json:"version"`
	Master        string    `json:"master"`
	MasterVersion string    `json:"master_version,omitempty"`
	Created       time.Time `json:"created"`
	Wrapped       []byte    `json:"wrapped"`
	ClusterKey    keys.ID   `json:"cluster_key,omitzero"` // id of the wrapped key, unless that is the first
	Earlier       []byte    `json:"earlier,omitempty"`    // the cluster keys before it, under it
}

// logKey is a log's key under a cluster key.
type logKey struct {
	Version    int       `json:"version"`
	Log        string    `json:"log"`
	Created    time.Time `json:"created"`
	Wrapped    []byte    `json:"wrapped"`
	ClusterKey keys.ID   `json:"cluster_key,omitzero"` // zero: the first
}

func wrappingsPrefix(cluster keys.ID) string { return masterPrefix + cluster.String() + "/" }

func wrappingKey(cluster keys.ID, generation uint64) string {
	return fmt.Sprintf("%s%016x", wrappingsPrefix(cluster), generation)
}

func encode(object any) []byte { return append(must(json.Marshal(object)), '\n') }

// errDamaged marks an object that is there, but cannot be used.
var errDamaged = errors.New("is damaged")

var errNewer = errors.New("needs a newer wpd")

func decode(key string, data []byte, object any) error {
	var head struct{ Version int }
	known := version
	switch object.(type) {
	case *wrapping, *logKey:
		known = versionLater
	}
	if json.Unmarshal(data, &head) == nil && head.Version > known {
		return fmt.Errorf("%s has format version %d, which %w", key, head.Version, errNewer)
	}
	if head.Version < version || json.Unmarshal(data, object) != nil {
		return fmt.Errorf("%s %w", key, errDamaged)
	}
	return nil
}

func now() time.Time { return time.Now().UTC().Truncate(time.Second) }

func newSecret() []byte {
	secret := make([]byte, keys.Size)
	rand.Read(secret)
	return secret
}

func derive(secret []byte, purpose string, size int) []byte {
	return must(hkdf.Key(sha256.New, secret, nil, purpose, size))
}

// fingerprint names a master or cluster key, and reveals nothing of it.
func fingerprint(secret []byte) keys.ID { return keys.ID(derive(secret, "wpd key id", len(keys.ID{}))) }

// wrapper returns the cipher with which secret wraps other keys. It puts a random nonce in front.
func wrapper(secret []byte) cipher.AEAD {
	return must(cipher.NewGCMWithRandomNonce(must(aes.NewCipher(derive(secret, "wpd key wrap", keys.Size)))))
}

// must is for calls that fail only on sizes or types that this package never passes.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
