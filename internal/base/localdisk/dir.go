package localdisk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
)

// GoneError means that a path no longer leads to the directory that was opened there.
//
// It matches only syscall.ESTALE, as a disk's fault. It must never match fs.ErrNotExist, which
// callers take as a fact about the directory's content.
type GoneError struct {
	Path   string
	Reason string
}

func (e *GoneError) Error() string {
	return fmt.Sprintf("directory %s was unmounted, moved or replaced while in use (%s): mount it or move it back", e.Path, e.Reason)
}

// Unwrap returns syscall.ESTALE.
func (e *GoneError) Unwrap() error { return syscall.ESTALE }

// Dir is a directory that is used only while its path leads to it. Safe for concurrent use.
//
// An operation gets a [Handle], works relative to it, and calls [Handle.Check] before it reports
// a result. The handle keeps the operation out of any other directory, whenever the path changes.
// The check keeps it from relying on a directory that other processes and the next start cannot find.
type Dir struct {
	origin origin
	held   atomic.Pointer[Handle]

	mu     sync.Mutex // orders the changes of held, and guards closed
	closed bool
}

// Handle is a Dir in one mount of its file system. The Dir closes it when the directory is mounted
// again, and calls through it then fail.
type Handle struct {
	Root *os.Root
	File *os.File // the same directory, for system calls that Root lacks
	Info fs.FileInfo

	place place
}

// OpenDir opens an existing directory.
func OpenDir(path string) (*Dir, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	h, err := openHandle(path)
	if err != nil {
		return nil, err
	}
	d := &Dir{origin: originOf(h)}
	d.held.Store(h)
	return d, nil
}

func openHandle(path string) (*Handle, error) {
	// Opening a named pipe would block.
	if info, err := os.Stat(path); err == nil && !info.IsDir() {
		return nil, fmt.Errorf("%s is not a directory but a file: %w", path, syscall.ENOTDIR)
	}
	root, err := os.OpenRoot(path)
	if err != nil {
		return nil, err
	}
	h := &Handle{Root: root}
	if h.File, err = root.Open("."); err != nil {
		return nil, errors.Join(err, root.Close())
	}
	if h.Info, err = h.File.Stat(); err != nil {
		return nil, errors.Join(err, h.close())
	}
	if h.place, err = placeOf(h); err != nil {
		return nil, errors.Join(err, h.close())
	}
	return h, nil
}

// Handle returns the directory, or a *GoneError while its path does not lead to it. After the
// directory was mounted again it returns a new handle, because the old one may be on a dead device.
func (d *Dir) Handle() (*Handle, error) {
	if h := d.Held(); h.Check() == nil {
		return h, nil
	}
	return d.reopen()
}

// Held returns the latest handle, wherever the path leads now.
func (d *Dir) Held() *Handle { return d.held.Load() }

// reopen replaces the held handle if the path leads to the same directory through another mount.
func (d *Dir) reopen() (*Handle, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil, fs.ErrClosed
	}
	old := d.Held()
	h, err := openHandle(old.Root.Name())
	if err != nil {
		return nil, old.gone(err.Error())
	}
	if h.place.same(old.place) {
		_ = h.close() // nothing was done with it
		return old, nil
	}
	// No other directory can get the device and inode numbers of one that is held open.
	if !os.SameFile(h.Info, old.Info) && !d.origin.same(originOf(h)) {
		_ = h.close() // nothing was done with it
		return nil, old.gone(anotherDir)
	}
	d.held.Store(h)
	_ = old.close() // a directory has nothing to flush, and its device may be dead
	return h, nil
}

// Close closes the held handle. It may be called again.
func (d *Dir) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil
	}
	d.closed = true
	return d.Held().close()
}

const anotherDir = "the path now leads to another directory"

// Check returns a *GoneError unless the path leads to this handle. It takes one system call.
func (h *Handle) Check() error {
	now, err := placeAt(h.Root.Name())
	if err != nil {
		return h.gone(err.Error())
	}
	if !now.same(h.place) {
		return h.gone(anotherDir)
	}
	return nil
}

func (h *Handle) gone(reason string) error { return &GoneError{Path: h.Root.Name(), Reason: reason} }

func (h *Handle) close() error { return errors.Join(h.File.Close(), h.Root.Close()) }
