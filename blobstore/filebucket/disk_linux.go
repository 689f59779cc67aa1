package filebucket

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/wpd-io/wpd/internal/base/localdisk"
)

// diskDir is a directory of a real file system. Everything goes through its
// descriptor, so that what is linked and what is synced is the same directory.
type diskDir struct {
	disk *disk
	fd   int
}

// at runs a system call with the descriptor of the bucket's directory. It cannot use os.Root, which
// refuses symbolic links that lead out of the directory.
func at(h *localdisk.Handle, call func(dir int) error) error {
	raw, err := h.File.SyscallConn()
	if err != nil {
		return err
	}
	if raw.Control(func(fd uintptr) { err = retry(func() error { return call(int(fd)) }) }) != nil {
		return ErrClosed
	}
	return err
}

func (d *disk) openAt(path string, flags int) (fd int, err error) {
	h := d.root.Held()
	err = at(h, func(dir int) (err error) {
		fd, err = unix.Openat(dir, relative(h, path), flags|unix.O_RDONLY|unix.O_CLOEXEC, 0)
		return err
	})
	if err != nil {
		return -1, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return fd, nil
}

// relative returns the part of a path that lies below the bucket's directory.
func relative(h *localdisk.Handle, path string) string {
	below := strings.TrimPrefix(path, h.Root.Name())
	return cmp.Or(strings.TrimPrefix(below, "/"), ".")
}

func (d *disk) openDir(path string) (Dir, error) {
	fd, err := d.openAt(path, unix.O_DIRECTORY)
	if err != nil {
		return nil, err
	}
	return &diskDir{disk: d, fd: fd}, nil
}

func (d *disk) mkdir(path string) error {
	h := d.root.Held()
	if err := at(h, func(dir int) error { return unix.Mkdirat(dir, relative(h, path), dirMode) }); err != nil {
		return &fs.PathError{Op: "mkdir", Path: path, Err: err}
	}
	return nil
}

func (d *disk) openListing(path string) (*os.File, error) {
	fd, err := d.openAt(path, unix.O_DIRECTORY)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), path), nil
}

// linkedKind returns the type of what a symbolic link in dir points to. A dangling link is irregular.
func linkedKind(dir *os.File, name string) fs.FileMode {
	var st unix.Stat_t
	if retry(func() error { return unix.Fstatat(int(dir.Fd()), name, &st, 0) }) != nil {
		return fs.ModeIrregular
	}
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFREG:
		return 0
	case unix.S_IFDIR:
		return fs.ModeDir
	}
	return fs.ModeIrregular
}

// CreateTemp makes a file that has no name and vanishes with its descriptor.
func (d *diskDir) CreateTemp() (Temp, error) {
	if d.disk.named != nil {
		return d.disk.named.create()
	}
	fd, err := retryFD(func() (int, error) {
		return unix.Openat(d.fd, ".", unix.O_TMPFILE|unix.O_WRONLY|unix.O_CLOEXEC, fileMode)
	})
	if err != nil {
		return nil, os.NewSyscallError("open O_TMPFILE", err)
	}
	localdisk.InheritOwnerUnnamed(d.fd, fd, d.disk.root.Held().Root.Name())
	return &diskTemp{fd: fd}, nil
}

func (d *diskDir) Link(t Temp, name string) (ID, error) {
	switch t := t.(type) {
	case *namedTemp:
		if err := at(t.dir, func(dir int) error { return unix.Linkat(dir, t.path, d.fd, name, 0) }); err != nil {
			return ID{}, os.NewSyscallError("link", err)
		}
		// Remove the temporary name first, because that changes the inode's identity.
		t.remove()
		return identity(int(t.f.Fd()))
	case *diskTemp:
		from := "/proc/self/fd/" + strconv.Itoa(t.fd)
		if err := retry(func() error {
			return unix.Linkat(unix.AT_FDCWD, from, d.fd, name, unix.AT_SYMLINK_FOLLOW)
		}); err != nil {
			return ID{}, os.NewSyscallError("link", err)
		}
		return identity(t.fd)
	}
	return ID{}, errors.New("link: a file of another file system")
}

func (d *diskDir) Remove(name string) error {
	return os.NewSyscallError("unlink", retry(func() error { return unix.Unlinkat(d.fd, name, 0) }))
}

func (d *diskDir) IsDir(name string) bool {
	var st unix.Stat_t
	err := retry(func() error { return unix.Fstatat(d.fd, name, &st, 0) })
	return err == nil && st.Mode&unix.S_IFMT == unix.S_IFDIR
}

func (d *diskDir) ModTime() (time.Time, error) {
	var st unix.Stat_t
	if err := retry(func() error { return unix.Fstat(d.fd, &st) }); err != nil {
		return time.Time{}, os.NewSyscallError("fstat", err)
	}
	return time.Unix(st.Mtim.Unix()), nil
}

// Sync is never repeated after an error, EINTR included: the kernel may have
// dropped what it could not write.
func (d *diskDir) Sync() error { return os.NewSyscallError("fsync", unix.Fsync(d.fd)) }

func (d *diskDir) Close() error { return os.NewSyscallError("close", unix.Close(d.fd)) }

// diskTemp is a file made with O_TMPFILE.
type diskTemp struct{ fd int }

// iovMax is the most parts that writev takes at once (IOV_MAX).
const iovMax = 1024

func (t *diskTemp) Write(parts [][]byte) (err error) {
	left := slices.Clone(parts) // to be resliced
	if large(parts) {
		if left, err = writeDirect(t.fd, left); err != nil {
			return err
		}
	}
	return writeParts(t.fd, left)
}

// writeParts passes the parts to the kernel without joining them. It may reslice the elements of parts.
func writeParts(fd int, parts [][]byte) error {
	for parts = skip(parts, 0); len(parts) > 0; {
		n, err := unix.Writev(fd, parts[:min(len(parts), iovMax)])
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return os.NewSyscallError("writev", err)
		}
		parts = skip(parts, n)
	}
	return nil
}

func (t *diskTemp) Sync() error { return os.NewSyscallError("fsync", unix.Fsync(t.fd)) }

func (t *diskTemp) Close() error { return os.NewSyscallError("close", unix.Close(t.fd)) }

// diskFile is a file being read.
type diskFile struct{ fd int }

// Open uses O_NONBLOCK, so that it does not hang if the path is a named pipe.
func (d *disk) Open(path string) (File, error) {
	fd, err := d.openAt(path, unix.O_NONBLOCK)
	if err != nil {
		return nil, err
	}
	return diskFile{fd}, nil
}

func (f diskFile) ReadAt(p []byte, off int64) (int, error) {
	done := 0
	for done < len(p) {
		n, err := unix.Pread(f.fd, p[done:], off+int64(done))
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return done, os.NewSyscallError("pread", err)
		}
		if n == 0 {
			return done, errShrunk
		}
		done += n
	}
	return done, nil
}

// errShrunk: an object never changes once it has a name.
var errShrunk = errors.New("the file became shorter while it was read")

func (f diskFile) Stat() (Info, error) {
	var st unix.Stat_t
	if err := retry(func() error { return unix.Fstat(f.fd, &st) }); err != nil {
		return Info{}, os.NewSyscallError("fstat", err)
	}
	return Info{Size: st.Size, NotFile: st.Mode&unix.S_IFMT != unix.S_IFREG, ID: statID(&st)}, nil
}

func (f diskFile) Close() error { return os.NewSyscallError("close", unix.Close(f.fd)) }

func identity(fd int) (ID, error) {
	var st unix.Stat_t
	if err := retry(func() error { return unix.Fstat(fd, &st) }); err != nil {
		return ID{}, os.NewSyscallError("fstat", err)
	}
	return statID(&st), nil
}

func statID(st *unix.Stat_t) ID { return ID{Inode: st.Ino, Change: st.Ctim.Nano()} }

// retry repeats a system call that a signal interrupted.
func retry(call func() error) error {
	for {
		if err := call(); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

func retryFD(call func() (int, error)) (fd int, err error) {
	err = retry(func() error { fd, err = call(); return err })
	return fd, err
}
