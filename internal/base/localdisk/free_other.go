//go:build !(darwin || freebsd || linux)

package localdisk

import "errors"

// Free is not supported on this system.
func Free(string) (uint64, error) { return 0, errors.ErrUnsupported }

// SameSpace is always false on this system.
func SameSpace(_, _ string) bool { return false }

// Size is not supported on this system.
func Size(string) (uint64, error) { return 0, errors.ErrUnsupported }
