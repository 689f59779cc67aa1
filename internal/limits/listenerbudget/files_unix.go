//go:build unix

package listenerbudget

import (
	"math"
	"syscall"
)

// OpenFilesMax returns the process's limit of open files; 0: it is not known.
func OpenFilesMax() int {
	var l syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l) != nil {
		return 0
	}
	return int(min(l.Cur, math.MaxInt32))
}
