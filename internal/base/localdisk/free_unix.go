//go:build darwin || freebsd || linux

package localdisk

import (
	"fmt"
	"syscall"
)

// Free is how many bytes this process may still write where dir is.
func Free(dir string) (uint64, error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return 0, fmt.Errorf("statfs %s: %w", dir, err)
	}
	return uint64(max(s.Bavail, 0)) * uint64(s.Bsize), nil
}

// SameDevice reports whether two paths exist and are on one file system.
func SameDevice(a, b string) bool {
	var x, y syscall.Stat_t
	return syscall.Stat(a, &x) == nil && syscall.Stat(b, &y) == nil && x.Dev == y.Dev
}

// Size is how many bytes the file system of dir holds in all.
func Size(dir string) (uint64, error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return 0, fmt.Errorf("statfs %s: %w", dir, err)
	}
	return s.Blocks * uint64(s.Bsize), nil
}
