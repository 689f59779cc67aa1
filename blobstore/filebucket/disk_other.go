//go:build !linux

package filebucket

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// diskDir is a directory of a real file system, by its path. If the path changes
// during an operation, a call may reach another directory. The operation then fails.
type diskDir struct {
	disk *disk
	f    *os.File
	path string
}

func (d *disk) openDir(path string) (Dir, error) {
	f, err := os.OpenFile(filepath.Join(path, "."), os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	return &diskDir{disk: d, f: f, path: path}, nil
}

func (d *disk) mkdir(path string) error { return os.Mkdir(path, dirMode) }

func (d *disk) openListing(path string) (*os.File, error) { return os.Open(path) }

// linkedKind returns the type of what a symbolic link in dir points to. A dangling link is irregular.
func linkedKind(dir *os.File, name string) fs.FileMode {
	info, err := os.Stat(filepath.Join(dir.Name(), name))
	if err != nil {
		return fs.ModeIrregular
	}
	return info.Mode().Type()
}

func (d *diskDir) CreateTemp() (Temp, error) {
	if d.disk.named == nil {
		return nil, errors.ErrUnsupported // there is no O_TMPFILE here
	}
	return d.disk.named.create()
}

func (d *diskDir) Link(t Temp, name string) (ID, error) {
	n, ok := t.(*namedTemp)
	if !ok {
		return ID{}, errors.New("link: a file of another file system")
	}
	if err := os.Link(filepath.Join(n.dir.Root.Name(), n.path), filepath.Join(d.path, name)); err != nil {
		return ID{}, err
	}
	n.remove()
	return ID{}, nil
}

func (d *diskDir) Remove(name string) error { return os.Remove(filepath.Join(d.path, name)) }

func (d *diskDir) IsDir(name string) bool {
	info, err := os.Stat(filepath.Join(d.path, name))
	return err == nil && info.IsDir()
}

func (d *diskDir) ModTime() (time.Time, error) {
	info, err := d.f.Stat()
	if err != nil {
		return time.Time{}, err
	}
	return info.ModTime(), nil
}

func (d *diskDir) Sync() error { return d.f.Sync() }

func (d *diskDir) Close() error { return d.f.Close() }

type diskFile struct{ *os.File }

// Open uses O_NONBLOCK, so that it does not hang if the path is a named pipe.
func (d *disk) Open(path string) (File, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	return diskFile{f}, nil
}

func (f diskFile) Stat() (Info, error) {
	info, err := f.File.Stat()
	if err != nil {
		return Info{}, err
	}
	return Info{Size: info.Size(), NotFile: !info.Mode().IsRegular()}, nil
}
