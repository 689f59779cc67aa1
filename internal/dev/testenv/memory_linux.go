package testenv

import "golang.org/x/sys/unix"

const (
	memoryDir = "/dev/shm"
	// freeBytesMin leaves space for several test binaries at once. A container's default is far below it.
	freeBytesMin = 8 << 30
)

// isUsable reports whether dir has enough space, and can hold the programs that tests build and run.
func isUsable(dir string) bool {
	var stat unix.Statfs_t
	if unix.Statfs(dir, &stat) != nil || unix.Access(dir, unix.W_OK) != nil {
		return false
	}
	runsPrograms := stat.Flags&unix.ST_NOEXEC == 0
	return runsPrograms && stat.Bavail*uint64(stat.Frsize) >= freeBytesMin
}
