//go:build !purego

package fragment

import (
	"hash/crc32"

	"github.com/klauspost/cpuid/v2"
)

const (
	// foldBlockBytes is what one turn of checksumFold takes.
	foldBlockBytes = 256
	// foldBytesMin is the length from which it is faster than hash/crc32.
	foldBytesMin = 4 * foldBlockBytes
)

var canFold = cpuid.CPU.Supports(cpuid.SSE42, cpuid.AVX2, cpuid.VPCLMULQDQ)

// foldKeys move the two halves of 16 bytes on by a block, with their remainder kept. The
// 33 is what a carry-less product of bit-reversed numbers of 64 and 32 bits is short of 128.
var foldKeys = [2]uint64{powerOfX(8*foldBlockBytes + 64 - 33), powerOfX(8*foldBlockBytes - 33)}

// powerOfX is xⁿ modulo the polynomial, bit-reversed as checksums are.
func powerOfX(n int) uint64 {
	power := uint64(1) << 31
	for range n {
		power = power>>1 ^ power&1*crc32.Castagnoli
	}
	return power
}

func checksumAdd(sum uint32, p []byte) uint32 {
	if canFold && len(p) >= foldBytesMin {
		blocks := len(p) / foldBlockBytes
		sum, p = ^checksumFold(^sum, &p[0], blocks, &foldKeys), p[blocks*foldBlockBytes:]
	}
	return crc32.Update(sum, castagnoli, p)
}

// checksumFold takes blocks >= 1 at p into the register of a CRC32C; docs/internals/decisions/010.
//
//go:noescape
func checksumFold(register uint32, p *byte, blocks int, keys *[2]uint64) uint32
