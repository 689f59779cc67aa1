package memory

import (
	"runtime/debug"

	"golang.org/x/sys/unix"

	"github.com/wpd-io/wpd/internal/base/uncleared"
)

// preferHugePages has the kernel put the next so many bytes of Go's heap on huge
// pages, where it can. A buffer of 8 MiB is 2,048 ordinary ones, and the first touch of
// each can take over 10 µs in a virtual machine: more than all that wpd does with the
// bytes. Go asks for none itself. So this takes the addresses once, without touching
// them, and gives them back: Go uses them again, and what was said of them holds.
func preferHugePages(bytes int64) {
	heap := uncleared.Bytes(int(bytes))
	_ = unix.Madvise(heap, unix.MADV_HUGEPAGE) // without them it is only slower
	debug.FreeOSMemory()
}
