//go:build unix

package localdisk

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// InheritOwnerUnnamed is InheritOwner for an open file that will get its name in an open directory. path is for the warning.
func InheritOwnerUnnamed(dir, file int, path string) {
	if !inheritsOwner() {
		return
	}
	parent, err := stat(dir)
	if err == nil && takesFiles(parent) {
		err = chown(file, parent)
	}
	warnOfOwner(path, err)
}

// give works on descriptors, so that the directory's owner cannot redirect it to a file elsewhere.
func give(path string) error {
	dirName, name := filepath.Split(path)
	dir, err := open(unix.AT_FDCWD, cmp.Or(dirName, "."), unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer unix.Close(dir) //nolint:errcheck // read only
	parent, err := stat(dir)
	if err != nil || !takesFiles(parent) {
		return err
	}
	var entry unix.Stat_t
	err = call("stat", func() error { return unix.Fstatat(dir, name, &entry, unix.AT_SYMLINK_NOFOLLOW) })
	if err != nil || !mayBeGiven(&entry) {
		return err
	}
	file, err := open(dir, name, unix.O_NOFOLLOW|unix.O_NONBLOCK)
	if err != nil {
		return err
	}
	defer unix.Close(file) //nolint:errcheck // read only
	return chown(file, parent)
}

// takesFiles reports whether a directory is another user's. A sticky one, like /tmp, is for all users.
func takesFiles(dir *unix.Stat_t) bool { return dir.Uid != 0 && dir.Mode&unix.S_ISVTX == 0 }

// sharedByGroup reports whether a directory is known to be root's and writable by its group, and is not sticky.
func sharedByGroup(path string) bool {
	var dir unix.Stat_t
	err := call("stat", func() error { return unix.Stat(path, &dir) })
	return err == nil && dir.Uid == 0 && dir.Mode&(unix.S_IWGRP|unix.S_ISVTX) == unix.S_IWGRP
}

func mayBeGiven(entry *unix.Stat_t) bool {
	kind := entry.Mode & unix.S_IFMT
	onlyHere := kind == unix.S_IFDIR || kind == unix.S_IFREG && entry.Nlink <= 1
	return entry.Uid == 0 && onlyHere
}

func chown(file int, parent *unix.Stat_t) error {
	entry, err := stat(file)
	if err != nil || !mayBeGiven(entry) {
		return err
	}
	return call("chown", func() error { return unix.Fchown(file, int(parent.Uid), int(parent.Gid)) })
}

func open(dir int, name string, flags int) (fd int, err error) {
	err = call("open", func() (err error) {
		fd, err = unix.Openat(dir, name, flags|unix.O_RDONLY|unix.O_CLOEXEC, 0)
		return err
	})
	return fd, err
}

func stat(fd int) (*unix.Stat_t, error) {
	var st unix.Stat_t
	return &st, call("stat", func() error { return unix.Fstat(fd, &st) })
}

// call repeats a system call that a signal has interrupted.
func call(name string, do func() error) error {
	for {
		if err := do(); !errors.Is(err, unix.EINTR) {
			return os.NewSyscallError(name, err)
		}
	}
}
