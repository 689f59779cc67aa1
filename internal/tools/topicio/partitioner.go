package topicio

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"math"
)

// stickyBytes is the default batch.size of Kafka's Java client.
const stickyBytes = 16 << 10

// Hash is a way to choose the partition of a key.
type Hash int

// The defaults of the common Kafka clients.
const (
	Murmur2 Hash = iota // Java
	CRC32               // librdkafka
	FNV1a               // Sarama
)

// ParseHash takes the name of a Hash, or librdkafka's name for it.
func ParseHash(name string) (Hash, error) {
	switch name {
	case "murmur2", "murmur2_random":
		return Murmur2, nil
	case "crc32", "consistent", "consistent_random":
		return CRC32, nil
	case "fnv1a", "fnv1a_random":
		return FNV1a, nil
	}
	return 0, fmt.Errorf("%q is unknown; want murmur2 (Java), crc32 (librdkafka, kcat) or fnv1a (Sarama)", name)
}

// Partition returns the partition of a key.
func (h Hash) Partition(key []byte, partitions int) int {
	switch h {
	case CRC32:
		return int(crc32.ChecksumIEEE(key) % uint32(partitions))
	case FNV1a:
		sum := fnv.New32a()
		sum.Write(key)
		p := int(int32(sum.Sum32())) % partitions
		return max(p, -p)
	}
	return int(murmur2(key)&math.MaxInt32) % partitions
}

// Partitioner chooses partitions. The zero value does so as Kafka's Java client does.
type Partitioner struct {
	Hash Hash
	// Sticky, modulo the number of partitions, takes the records without a key. It should start at random.
	Sticky int
	bytes  int // that Sticky has taken
}

// Choose returns the partition of a record of some size. A nil key is none, and an empty key is hashed.
func (p *Partitioner) Choose(key []byte, size, partitions int) int {
	if key != nil {
		return p.Hash.Partition(key, partitions)
	}
	if p.bytes >= stickyBytes {
		p.Sticky++
		p.bytes = 0
	}
	p.bytes += max(size, 1)
	return p.Sticky % partitions
}

// murmur2 is the 32-bit MurmurHash2, with Kafka's seed.
func murmur2(b []byte) uint32 {
	const seed, m = 0x9747b28c, 0x5bd1e995
	h := seed ^ uint32(len(b))
	for ; len(b) >= 4; b = b[4:] {
		k := binary.LittleEndian.Uint32(b) * m
		h = h*m ^ (k^k>>24)*m
	}
	if len(b) > 0 {
		var rest [4]byte
		copy(rest[:], b)
		h = (h ^ binary.LittleEndian.Uint32(rest[:])) * m
	}
	h = (h ^ h>>13) * m
	return h ^ h>>15
}
