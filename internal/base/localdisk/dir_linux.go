package localdisk

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// place identifies a directory and its mount, for as long as a handle holds them.
type place struct {
	device, inode uint64
	mount         uint64 // 0 before Linux 5.8
}

func (p place) same(q place) bool { return p == q }

func placeAt(path string) (place, error) { return statPlace(unix.AT_FDCWD, path, 0) }

func placeOf(h *Handle) (place, error) { return statPlace(int(h.File.Fd()), "", unix.AT_EMPTY_PATH) }

func statPlace(fd int, path string, flags int) (place, error) {
	var x unix.Statx_t
	err := uninterrupted(func() error { return unix.Statx(fd, path, flags, unix.STATX_INO|unix.STATX_MNT_ID, &x) })
	if !errors.Is(err, unix.ENOSYS) && !errors.Is(err, unix.EPERM) {
		return place{unix.Mkdev(x.Dev_major, x.Dev_minor), x.Ino, x.Mnt_id}, os.NewSyscallError("stat", err)
	}
	// Old kernels and some sandboxes have no statx.
	var st unix.Stat_t
	err = uninterrupted(func() error { return unix.Fstatat(fd, path, &st, flags) })
	return place{device: uint64(st.Dev), inode: st.Ino}, os.NewSyscallError("stat", err)
}

// origin identifies a directory whatever device its file system is on. A copy of its files has
// another origin. A block-level copy of its file system has the same.
type origin struct {
	fileSystem uint64 // from its UUID; 0: unknown
	inode      uint64
	born       unix.StatxTimestamp // zero: unknown
}

// same needs more than the inode number, which the roots of most file systems share.
func (o origin) same(p origin) bool {
	known := o.fileSystem != 0 || o.born != unix.StatxTimestamp{}
	return known && o == p
}

// originOf leaves out what the system does not tell.
func originOf(h *Handle) origin {
	fd := int(h.File.Fd())
	o := origin{inode: h.place.inode}
	var fs unix.Statfs_t
	if uninterrupted(func() error { return unix.Fstatfs(fd, &fs) }) == nil {
		o.fileSystem = uint64(uint32(fs.Fsid.Val[1]))<<32 | uint64(uint32(fs.Fsid.Val[0]))
	}
	if o.fileSystem == h.place.device { // as on XFS
		o.fileSystem = 0
	}
	var x unix.Statx_t
	err := uninterrupted(func() error { return unix.Statx(fd, "", unix.AT_EMPTY_PATH, unix.STATX_BTIME, &x) })
	if err == nil && x.Mask&unix.STATX_BTIME != 0 {
		o.born = x.Btime
	}
	return o
}

func uninterrupted(call func() error) error {
	for {
		if err := call(); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}
