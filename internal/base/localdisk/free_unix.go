//go:build darwin || freebsd || linux

package localdisk

import (
	"fmt"
	"syscall"
)

const (
	// freeTolerance is how far two readings of one disk's free space may differ, because of writes between them.
	freeTolerance = 1 << 20
	// comparisons is how often they must differ by more to be of two disks.
	comparisons = 5
)

// space is what statfs tells of a file system, in bytes.
type space struct {
	size, free uint64
	pooled     bool // it may share its space with another device number
}

func spaceAt(dir string) (space, error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return space{}, fmt.Errorf("statfs %s: %w", dir, err)
	}
	return spaceOf(&s), nil
}

// Free is how many bytes this process may still write where dir is.
func Free(dir string) (uint64, error) {
	s, err := spaceAt(dir)
	return s.free, err
}

// Size is how many bytes the file system of dir holds in all.
func Size(dir string) (uint64, error) {
	s, err := spaceAt(dir)
	return s.size, err
}

// SameSpace reports whether two paths exist, and a write to one takes free space from the other.
func SameSpace(a, b string) bool {
	var x, y syscall.Stat_t
	if syscall.Stat(a, &x) != nil || syscall.Stat(b, &y) != nil {
		return false
	}
	return x.Dev == y.Dev || samePool(a, b, spaceAt)
}

// samePool compares size and free space, because no identifier leads from an overlay to the disk below it.
func samePool(a, b string, measure func(string) (space, error)) bool {
	for range comparisons {
		x, errA := measure(a)
		y, errB := measure(b)
		mayShare := x.size == y.size && (x.pooled || y.pooled)
		if errA != nil || errB != nil || !mayShare {
			return false
		}
		if max(x.free, y.free)-min(x.free, y.free) <= freeTolerance {
			return true
		}
	}
	return false
}
