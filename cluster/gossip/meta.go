package gossip

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
)

// A node gossips its identity and this encoding of its Meta:
//
//	version  u8        1
//	flags    u8        1: it is a member of a group; 2: boot is present
//	expect   u8        how many nodes are to found the cluster
//	cluster  16 bytes  zero while not known
//	probe    16 bytes  the nonce in its probe object
//	grpc     u8 and that many bytes
//	raft     u8 and that many bytes
//	boot     u64       big-endian
//
// It takes at most metaBytesMax bytes. A decoder skips further bytes, which a newer version
// may add.
const (
	metaVersion   = 1
	metaMember    = 1
	metaBoot      = 2
	metaHeadBytes = 3 + 16 + 16
	metaBytesMax  = 512 // memberlist's limit
	AddressMax    = 230 // per address; a host name may have 253 bytes, but few exceed 50
)

// Meta is what a node publishes about itself.
type Meta struct {
	Member  bool
	Expect  int
	Cluster fragment.ClusterID
	Probe   fragment.Nonce
	GRPC    string
	Raft    string
	Boot    uint64 // 0: not counted yet, or an older version
}

func (m Meta) encode() []byte {
	b := make([]byte, 0, metaBytesMax)
	var flags byte
	if m.Member {
		flags |= metaMember
	}
	if m.Boot != 0 {
		flags |= metaBoot
	}
	b = append(b, metaVersion, flags, byte(m.Expect))
	b = append(b, m.Cluster[:]...)
	b = append(b, m.Probe[:]...)
	for _, a := range []string{m.GRPC, m.Raft} {
		b = append(b, byte(len(a)))
		b = append(b, a...)
	}
	if m.Boot != 0 {
		b = binary.BigEndian.AppendUint64(b, m.Boot)
	}
	return b
}

var errMetaShort = errors.New("its gossip metadata is truncated")

func decodeMeta(b []byte) (m Meta, err error) {
	if len(b) < metaHeadBytes {
		return m, errMetaShort
	}
	if b[0] != metaVersion {
		return m, fmt.Errorf("it speaks version %d, this version of wpd knows %d", b[0], metaVersion)
	}
	m.Member = b[1]&metaMember != 0
	hasBoot := b[1]&metaBoot != 0
	m.Expect = int(b[2])
	b = b[3:]
	b = b[copy(m.Cluster[:], b):]
	b = b[copy(m.Probe[:], b):]
	for _, a := range []*string{&m.GRPC, &m.Raft} {
		if len(b) == 0 || len(b) < 1+int(b[0]) {
			return m, errMetaShort
		}
		n := 1 + int(b[0])
		*a, b = string(b[1:n]), b[n:]
	}
	if hasBoot {
		if len(b) < 8 {
			return m, errMetaShort
		}
		m.Boot = binary.BigEndian.Uint64(b)
	}
	return m, nil
}
