package fragment

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strconv"
)

// LSN is an entry's position in its log: dense, the first entry is 1, and 0
// means none. Ranges of LSNs are half-open, [from, to).
type LSN uint64

// Epoch is a chain epoch: the number of a lease grant, never reused, and the
// fencing token of the chain that is written under it. The first is 1.
type Epoch uint64

// LogID identifies a log permanently. A log that is re-created under the same name gets a new id.
// The first is 1.
type LogID uint64

// Attachment numbers one stay of a log on a chain. Never reused, the first is
// 1; unique in a cluster, not only in a log.
type Attachment uint64

// Generation increases with each exclusive writer of a log. 0 means that no exclusive writer was
// ever opened.
type Generation uint64

// Term is the upper 32 bits: the highest term that an exclusive writer has given, or 0.
// It is math.MaxUint32 for every higher term too. LogInfo.Term has all 64 bits.
func (g Generation) Term() uint32 { return uint32(g >> 32) }

// ProducerID identifies a producer within a log. Its upper 32 bits are the
// attachment under which it was given out, so that no id is ever given twice.
// 0 means none.
type ProducerID uint64

// ProducerEpoch counts the lives of one producer. The first is 1.
type ProducerEpoch uint64

// Micros is a point in time in microseconds since the Unix epoch.
type Micros int64

// Nonce tells the objects of one boot from those of any other.
type Nonce [16]byte

// ClusterID is the UUID of a cluster.
type ClusterID [16]byte

// String returns the id as 32 hexadecimal digits; ParseClusterID is its
// inverse.
func (id ClusterID) String() string { return hex.EncodeToString(id[:]) }

// String returns the nonce as 32 hexadecimal digits.
func (n Nonce) String() string { return hex.EncodeToString(n[:]) }

// IsZero reports whether the id is unset.
func (id ClusterID) IsZero() bool { return id == ClusterID{} }

// ParseClusterID parses what ClusterID.String prints.
func ParseClusterID(s string) (ClusterID, error) {
	var id ClusterID
	if len(s) != hex.EncodedLen(len(id)) {
		return id, fmt.Errorf("cluster id %q: want %d hexadecimal digits", s, hex.EncodedLen(len(id)))
	}
	if _, err := hex.Decode(id[:], []byte(s)); err != nil {
		return ClusterID{}, fmt.Errorf("cluster id %q: %w", s, err)
	}
	if id.String() != s {
		return ClusterID{}, fmt.Errorf("cluster id %q: want lower-case digits", s)
	}
	return id, nil
}

// String returns the epoch as 16 hexadecimal digits, so that the order of the
// strings is the order of the epochs; ParseEpoch is its inverse.
func (e Epoch) String() string { return hex16(uint64(e)) }

// ParseEpoch parses what Epoch.String prints.
func ParseEpoch(s string) (Epoch, error) {
	n, err := parseHex16(s)
	if err != nil {
		return 0, fmt.Errorf("chain epoch: %w", err)
	}
	return Epoch(n), nil
}

// hex16 is fmt's %016x, at a fraction of its cost. Each request to the store needs it for its key.
func hex16(n uint64) string {
	var number [8]byte
	var digits [16]byte
	binary.BigEndian.PutUint64(number[:], n)
	hex.Encode(digits[:], number[:])
	return string(digits[:])
}

func parseHex16(s string) (uint64, error) {
	if len(s) != 16 {
		return 0, fmt.Errorf("%q: want 16 hexadecimal digits", s)
	}
	n, err := strconv.ParseUint(s, 16, 64)
	if err != nil || hex16(n) != s {
		return 0, fmt.Errorf("%q: want 16 lower-case hexadecimal digits", s)
	}
	return n, nil
}
