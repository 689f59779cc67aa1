package raftstream

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/wpd-io/wpd/fragment"
)

// A Raft connection begins with a Hello from the dialing end, and one in reply. Each is:
//
//	magic      8 bytes  "wpdraft\n"
//	version    u8       1
//	verdict    u8       0 in the first; in the reply, 0 or why the connection is refused
//	flags      u8       1: see reach.go; unknown flags are ignored
//	reserved   u8       0
//	cluster    16 bytes
//	boot       u64      of the sender
//	nonce      16 bytes of that boot
//	from       u8 and 255 bytes: the length of the sender's identity, the identity, zero padding
//	to         u8 and 255 bytes: the same for the intended receiver
//	checksum   u32      CRC32C of all before it
//
// Integers are little-endian. Each end checks the other's boot against the metadata or against
// its boot object in the bucket, because Raft itself trusts every message.
const (
	HelloMagic    = "wpdraft\n"
	helloVersion  = 1
	helloReach    = 1 // a flag
	helloIDMax    = 255
	helloSumAt    = len(HelloMagic) + 4 + 16 + 8 + 16 + 2*(1+helloIDMax)
	HelloBytes    = helloSumAt + 4
	helloHeadSize = len(HelloMagic) + 4
)

// Verdict is the accepting end's decision about a connection.
type Verdict uint8

const (
	VerdictWelcome   Verdict = 0
	VerdictRemoved   Verdict = 1 // the sender was removed from the cluster
	VerdictStranger  Verdict = 2 // neither the metadata nor the bucket knows the boot
	VerdictElsewhere Verdict = 3 // the sender meant to reach another node
	VerdictBusy      Verdict = 4 // the boot cannot be verified now
)

var verdictText = map[Verdict]string{
	VerdictWelcome:   "welcome",
	VerdictRemoved:   "removed from the cluster",
	VerdictStranger:  "not a boot that the cluster knows",
	VerdictElsewhere: "another node was meant",
	VerdictBusy:      "the bucket can't be asked",
}

func (v Verdict) String() string {
	if s, ok := verdictText[v]; ok {
		return s
	}
	return fmt.Sprintf("verdict %d", uint8(v))
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Hello is the first message of each end of a connection.
type Hello struct {
	Verdict  Verdict
	Cluster  fragment.ClusterID
	Boot     uint64
	Nonce    fragment.Nonce
	From, To string
	Reach    bool // the connection is for AskReach, not for raft
}

// Encode returns the HelloBytes bytes of h.
func (h Hello) Encode() []byte {
	b := make([]byte, 0, HelloBytes)
	b = append(b, HelloMagic...)
	var flags byte
	if h.Reach {
		flags |= helloReach
	}
	b = append(b, helloVersion, byte(h.Verdict), flags, 0)
	b = append(b, h.Cluster[:]...)
	b = binary.LittleEndian.AppendUint64(b, h.Boot)
	b = append(b, h.Nonce[:]...)
	for _, id := range []string{h.From, h.To} {
		b = append(b, byte(len(id)))
		b = append(b, id...)
		b = append(b, make([]byte, helloIDMax-len(id))...)
	}
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// decodeHello is the inverse of Encode. b must have HelloBytes bytes.
func decodeHello(b []byte) (h Hello, err error) {
	if string(b[:len(HelloMagic)]) != HelloMagic {
		return h, fmt.Errorf("it begins with %q, not as raft does here", b[:len(HelloMagic)])
	}
	if v := b[len(HelloMagic)]; v != helloVersion {
		return h, fmt.Errorf("it speaks version %d, this version of wpd knows %d", v, helloVersion)
	}
	if have, want := crc32.Checksum(b[:helloSumAt], castagnoli), binary.LittleEndian.Uint32(b[helloSumAt:]); have != want {
		return h, fmt.Errorf("its checksum is %08x, not %08x", have, want)
	}
	h.Verdict = Verdict(b[len(HelloMagic)+1])
	h.Reach = b[len(HelloMagic)+2]&helloReach != 0
	rest := b[helloHeadSize:]
	rest = rest[copy(h.Cluster[:], rest):]
	h.Boot = binary.LittleEndian.Uint64(rest)
	rest = rest[8:]
	rest = rest[copy(h.Nonce[:], rest):]
	h.From = string(rest[1 : 1+int(rest[0])])
	rest = rest[1+helloIDMax:]
	h.To = string(rest[1 : 1+int(rest[0])])
	return h, nil
}
