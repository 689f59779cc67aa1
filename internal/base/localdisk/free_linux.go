package localdisk

import (
	"cmp"
	"syscall"

	"golang.org/x/sys/unix"
)

// spaceOf counts blocks in Frsize. Bsize is only the best size of a transfer, for example 1 MiB on virtiofs.
func spaceOf(s *syscall.Statfs_t) space {
	block := uint64(cmp.Or(s.Frsize, s.Bsize))
	kind := uint32(s.Type)
	return space{
		size:   s.Blocks * block,
		free:   s.Bavail * block,
		pooled: kind == unix.BTRFS_SUPER_MAGIC || kind == unix.OVERLAYFS_SUPER_MAGIC,
	}
}
