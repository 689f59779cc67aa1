//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd

package localdisk

import (
	"errors"
	"os"
	"syscall"
)

// TryLock takes an exclusive lock, which ends with Unlock and with the
// process. It reports false if another one holds it.
func TryLock(f *os.File) (bool, error) {
	err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return false, nil
	}
	return err == nil, err
}

// Unlock ends the lock. To close the file is not enough: a child that is
// being started just now has it, too, until it becomes another program.
func Unlock(f *os.File) error { return syscall.Flock(int(f.Fd()), syscall.LOCK_UN) }
