package kafka

import (
	"math/bits"
	"sync"
)

// Buffers of 2^pooledFrom to 2^pooledTo bytes are used again, since clearing and collecting
// them would cost as much as converting their records.
const pooledFrom, pooledTo = 12, 24

var pools [pooledTo + 1]sync.Pool

// buffer returns an empty slice with room for at least n bytes, and for a header.
func buffer(n int) []byte {
	class := max(bits.Len(uint(max(n, 1)-1)), pooledFrom)
	if class > pooledTo {
		return make([]byte, 0, n)
	}
	if b, ok := pools[class].Get().(*[]byte); ok {
		return (*b)[:0]
	}
	return make([]byte, 0, 1<<class)
}

// recycle takes a slice that nothing refers to any more.
func recycle(b []byte) {
	if class := bits.Len(uint(cap(b))) - 1; class >= pooledFrom && class <= pooledTo {
		pools[class].Put(&b)
	}
}
