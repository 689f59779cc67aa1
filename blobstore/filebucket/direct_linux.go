package filebucket

import (
	"errors"
	"os"
	"runtime"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Large files are written past the kernel's page cache (O_DIRECT). A page there costs
// more processor time than everything else that wpd does with its bytes, above all in
// a virtual machine, and buys little: what was written lately is in the node's own cache.
const (
	// directMin is the size, in bytes, from which this pays.
	directMin = 256 << 10
	// directUnit divides the address, the offset and the length of each write, as any
	// usual disk wants it. What is over goes through the cache.
	directUnit = 4 << 10
	// stageBytes is how much one write hands over: a huge page, which the disk takes
	// as one piece.
	stageBytes = 2 << 20
)

// stage is memory from which a disk can fetch: parts lie anywhere, and are copied here.
type stage struct{ page []byte }

// stages keeps as many as are in use at a time; the collector frees them.
var stages = sync.Pool{New: func() any {
	mapped, err := unix.Mmap(-1, 0, 2*stageBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return (*stage)(nil)
	}
	// Only the aligned half is ever touched, and so takes memory.
	past := int(uintptr(unsafe.Pointer(unsafe.SliceData(mapped))) % stageBytes)
	s := &stage{page: mapped[stageBytes-past:][:stageBytes]}
	_ = unix.Madvise(s.page, unix.MADV_HUGEPAGE) // without it, it is only slower
	runtime.AddCleanup(s, func(mapped []byte) { _ = unix.Munmap(mapped) }, mapped)
	return s
}}

// large says whether it pays for these parts.
func large(parts [][]byte) bool {
	n := 0
	for _, p := range parts {
		n += len(p)
	}
	return n >= directMin
}

// writeDirect writes as much of the parts as can go past the page cache, and returns
// what is left: less than directUnit, or more where the file system wants none of it.
// The parts are the caller's own to reslice.
func writeDirect(fd int, parts [][]byte) (left [][]byte, err error) {
	s := stages.Get().(*stage)
	if s == nil {
		return parts, nil // there is hardly any memory
	}
	defer stages.Put(s)
	if setDirect(fd, true) != nil {
		return parts, nil
	}
	for {
		n := gather(s.page, parts) / directUnit * directUnit
		if n == 0 {
			break
		}
		done, err := unix.Write(fd, s.page[:n])
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if errors.Is(err, unix.EINVAL) {
			break // larger units than ours
		}
		if err != nil {
			return nil, os.NewSyscallError("write", err)
		}
		parts = skip(parts, done)
		if done < n {
			break // a full disk, say: the next write tells
		}
	}
	return parts, os.NewSyscallError("fcntl", setDirect(fd, false))
}

func setDirect(fd int, on bool) error {
	flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFL, 0)
	if err != nil {
		return err
	}
	flags &^= unix.O_DIRECT
	if on {
		flags |= unix.O_DIRECT
	}
	_, err = unix.FcntlInt(uintptr(fd), unix.F_SETFL, flags)
	return err
}

// gather copies the start of the parts into p, and returns its length.
func gather(p []byte, parts [][]byte) int {
	n := 0
	for _, part := range parts {
		n += copy(p[n:], part)
		if n == len(p) {
			break
		}
	}
	return n
}

// skip returns the parts without their first n bytes. It may reslice one of them in place.
func skip(parts [][]byte, n int) [][]byte {
	for i, p := range parts {
		if n < len(p) {
			parts[i] = p[n:]
			return parts[i:]
		}
		n -= len(p)
	}
	return nil
}
