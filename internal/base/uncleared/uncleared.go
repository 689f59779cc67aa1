// Package uncleared allocates memory for bytes that come from a disk or a network. It imports no package of wpd, so any
// package can use it.
package uncleared

import (
	"strings"
	"unsafe"
)

// Bytes returns n >= 0 bytes with arbitrary content. The caller owns them, and must overwrite all of them before
// reading. make would clear them, which costs a busy receiver a tenth of its time (BenchmarkBytes). Go's library skips
// that only for strings and joined bytes, so this is the memory of a string that nothing else refers to.
func Bytes(n int) []byte {
	var b strings.Builder
	b.Grow(max(n, 1))
	b.WriteByte(0) // an empty string need not have an address
	return unsafe.Slice(unsafe.StringData(b.String()), n)
}
