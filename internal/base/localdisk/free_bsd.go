//go:build darwin || freebsd

package localdisk

import "syscall"

func spaceOf(s *syscall.Statfs_t) space {
	block := uint64(s.Bsize)
	return space{size: s.Blocks * block, free: uint64(max(s.Bavail, 0)) * block}
}
