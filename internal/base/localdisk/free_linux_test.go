package localdisk

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBlocksAreCountedInFrsize(t *testing.T) {
	want := space{size: 4096_000, free: 40960}
	require.Equal(t, want, spaceOf(&syscall.Statfs_t{Bsize: 1 << 20, Frsize: 4096, Blocks: 1000, Bavail: 10}))
	require.Equal(t, want, spaceOf(&syscall.Statfs_t{Bsize: 4096, Blocks: 1000, Bavail: 10}))
}

func TestSamePool(t *testing.T) {
	disk := space{size: 1 << 30, free: 1 << 29}
	overlay := space{size: disk.size, free: disk.free - 4096, pooled: true}
	fuller := space{size: disk.size, free: disk.free - 8<<20, pooled: true}
	larger := space{size: 2 * disk.size, free: disk.free, pooled: true}
	same := func(readings ...space) bool {
		n := -1
		return samePool("a", "b", func(string) (space, error) {
			n++
			return readings[n%len(readings)], nil
		})
	}
	require.True(t, same(disk, overlay))
	require.True(t, same(overlay, disk))
	require.True(t, same(overlay, fuller, fuller, fuller), "a write between two readings")
	require.False(t, same(disk, disk), "two disks of one model")
	require.False(t, same(overlay, fuller))
	require.False(t, same(overlay, larger))
}
