//go:build !(darwin || dragonfly || freebsd || linux || netbsd || openbsd)

package localdisk

import "os"

// TryLock takes no lock on this system. A data directory is still guarded by the lock that
// bbolt takes on its own file.
func TryLock(*os.File) (bool, error) { return true, nil }

// Unlock does nothing on this system.
func Unlock(*os.File) error { return nil }
