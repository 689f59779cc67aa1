package checked

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"

	"github.com/wpd-io/wpd/fragment"
)

// Digest is the beginning of the SHA-256 of a part. A writer takes a part with the same digest for
// unchanged, which a 32-bit checksum would get wrong within years.
type Digest [16]byte

// DigestOf returns the digest of the concatenated data.
func DigestOf(data ...[]byte) Digest {
	h := sha256.New()
	for _, b := range data {
		h.Write(b)
	}
	return Digest(h.Sum(nil))
}

// PartID names a part within its chain. To and Job say which index wrote it, so that a collector can
// tell a part that is no longer needed from one whose root is not committed yet.
type PartID struct {
	To     uint64       // where that index ends
	Job    fragment.Job // zero unless a compaction wrote it
	Digest Digest
}

// PartInfix follows fragment.IndexPrefix in the key of a part.
const PartInfix = "part-"

// Keys returns the keys of the part's two copies.
func (id PartID) Keys(e fragment.Epoch) [2]string {
	key := fmt.Sprintf("%s%s%016x-%016x-%016x-%x", fragment.IndexPrefix(e), PartInfix, id.To, id.Job.Incarnation, id.Job.Index, id.Digest[:])
	return [2]string{key + "-a", key + "-b"}
}

// ParsePartKey is the inverse of PartID.Keys. It reports false for any other key.
func ParsePartKey(key string) (fragment.Epoch, PartID, bool) {
	path := strings.Split(key, "/")
	if len(path) != 3 {
		return 0, PartID{}, false
	}
	fields := strings.Split(strings.TrimPrefix(path[2], PartInfix), "-")
	if len(fields) != 5 {
		return 0, PartID{}, false
	}
	// A field that cannot be parsed gives other keys, which the comparison below notices.
	number := func(s string) uint64 {
		n, _ := strconv.ParseUint(s, 16, 64)
		return n
	}
	e := fragment.Epoch(number(path[1]))
	id := PartID{To: number(fields[0]), Job: fragment.Job{Incarnation: number(fields[1]), Index: number(fields[2])}}
	digest, _ := hex.DecodeString(fields[3])
	copy(id.Digest[:], digest)
	if keys := id.Keys(e); key != keys[0] && key != keys[1] {
		return 0, PartID{}, false
	}
	return e, id, true
}

// Check returns a *fragment.CorruptError unless data are the part's bytes.
func (id PartID) Check(key string, data []byte) error {
	if have := DigestOf(data); have != id.Digest {
		return &fragment.CorruptError{Object: key, Reason: fmt.Sprintf("its key has the digest of other bytes; these %d have %x", len(data), have[:])}
	}
	return nil
}
