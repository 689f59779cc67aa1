package keys

import (
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
)

// Version names one of the secrets of a log's key. Version 0 is the key as it is stored. Each later
// cluster key adds a version to every log's key, derived from both keys. So the earlier cluster keys
// do not open that version, and erasing the log's key destroys all versions.
type Version = uint32

// VersionOf returns the version that a later cluster key adds. It is part of the key's id and not a
// count, so that a key store which has lost one cluster key never takes another for it.
func VersionOf(cluster ID) Version { return binary.LittleEndian.Uint32(cluster[:]) }

type version struct {
	id      Version
	secret  *[Size]byte
	cluster *Key
}

// WithVersions returns a new Key with a version for each of the later cluster keys.
func (k *Key) WithVersions(later []*Key, writing Version) *Key {
	next := &Key{id: k.id, secret: k.secret, writing: writing}
	for _, cluster := range later {
		secret, err := hkdf.Key(sha256.New, k.Secret(), cluster.Secret(), "wpd key version", Size)
		if err != nil {
			panic(err) // only for a size beyond 255 hashes
		}
		next.later = append(next.later, version{VersionOf(cluster.id), (*[Size]byte)(secret), cluster})
	}
	return next
}

// Versions returns all versions of the key. The first is the one that encrypts new batches.
func (k *Key) Versions() []Version {
	all := []Version{0}
	for _, v := range k.later {
		all = append(all, v.id)
	}
	i := slices.Index(all, k.writing)
	all[0], all[i] = all[i], all[0]
	return all
}

// SecretOf returns the bytes of a version. The caller must not change them. Errors: ErrMissing.
func (k *Key) SecretOf(id Version) ([]byte, error) {
	if id == 0 {
		return k.Secret(), nil
	}
	for _, v := range k.later {
		if v.id == id {
			return v.secret[:], nil
		}
	}
	return nil, fmt.Errorf("%w: entries need the cluster key %x…, which wpd key rotate --new-data-keys made; use a key store and a master key from after that rotation",
		ErrMissing, binary.LittleEndian.AppendUint32(nil, id))
}

// ClusterKeys returns the later cluster keys, for a decoder that derives the versions itself.
func (k *Key) ClusterKeys() (all []*Key) {
	for _, v := range k.later {
		all = append(all, v.cluster)
	}
	return all
}
