//go:build !(darwin || freebsd || linux)

package diskspace

import "errors"

// Free is not supported on this system.
func Free(string) (uint64, error) { return 0, errors.ErrUnsupported }

// Same is always false on this system.
func Same(_, _ string) bool { return false }

// Size is not supported on this system.
func Size(string) (uint64, error) { return 0, errors.ErrUnsupported }
