package fragment_test

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"testing"

	"github.com/wpd-io/wpd/fragment"
)

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // never fails
	return b
}

func standardChecksum(p []byte) uint32 { return crc32.Checksum(p, crc32.MakeTable(crc32.Castagnoli)) }

// TestChecksumIsTheStandardOne tries every length up to twenty blocks, and long ones, at
// every alignment, behind other bytes.
func TestChecksumIsTheStandardOne(t *testing.T) {
	data := randomBytes(fragment.ObjectBytesMax)
	check := func(at, n int) {
		if got, want := fragment.Checksum(data[:at], data[at:at+n]), standardChecksum(data[:at+n]); got != want {
			t.Fatalf("%d bytes behind %d: checksum %08x, want %08x", n, at, got, want)
		}
	}
	for at := range 64 {
		for n := range 5 << 10 {
			check(at, n)
		}
		check(at, len(data)/(at+1))
	}
}

// BenchmarkChecksum compares with hash/crc32, on bytes in the processor's caches and on
// bytes in memory.
func BenchmarkChecksum(b *testing.B) {
	data := randomBytes(256 << 20)
	for _, c := range []struct{ size, of int }{{1 << 10, 256 << 10}, {64 << 10, 256 << 10}, {1 << 20, len(data)}} {
		run := func(name string, sum func(p []byte) uint32) {
			b.Run(fmt.Sprintf("%dKiB-of-%dKiB/%s", c.size>>10, c.of>>10, name), func(b *testing.B) {
				b.SetBytes(int64(c.size))
				for at := 0; b.Loop(); at = (at + c.size) % c.of {
					sum(data[at : at+c.size])
				}
			})
		}
		run("standard", standardChecksum)
		run("ours", func(p []byte) uint32 { return fragment.Checksum(p) })
	}
}
