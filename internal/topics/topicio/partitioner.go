package topicio

import (
	"encoding/binary"
	"math"
)

// stickyBytes is the default batch.size of Kafka's Java client.
const stickyBytes = 16 << 10

// Partitioner chooses partitions as Kafka's Java client does.
type Partitioner struct {
	// Sticky, modulo the number of partitions, takes the records without a key. It should start at random.
	Sticky int
	bytes  int // that Sticky has taken
}

// Choose returns the partition of a record of some size. A nil key is none, and an empty key is hashed.
func (p *Partitioner) Choose(key []byte, size, partitions int) int {
	if key != nil {
		return int(murmur2(key)&math.MaxInt32) % partitions
	}
	if p.bytes >= stickyBytes {
		p.Sticky, p.bytes = p.Sticky+1, 0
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
