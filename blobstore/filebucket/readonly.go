package filebucket

import (
	"fmt"
	"io/fs"
	"path/filepath"
)

var errReadOnly = fmt.Errorf("the bucket was opened read-only: %w", fs.ErrPermission)

// OpenReadOnly opens the bucket in an existing directory, which may be write-protected.
// It changes nothing there. Create and Delete fail with fs.ErrPermission.
func OpenReadOnly(dir string) (*Bucket, error) {
	abs, err := filepath.Abs(dir)
	if err == nil {
		err = supported()
	}
	var d *disk
	if err == nil {
		d, err = openDisk(abs)
	}
	if err != nil {
		return nil, fmt.Errorf("open bucket directory %s: %w", dir, err)
	}
	b := OpenFS(readOnlyFS{d}, abs)
	b.disk = d
	return b, nil
}

type readOnlyFS struct{ FS }

func (readOnlyFS) Mkdir(string) error { return errReadOnly }

func (f readOnlyFS) OpenDir(path string) (Dir, error) {
	d, err := f.FS.OpenDir(path)
	if err != nil {
		return nil, err
	}
	return readOnlyDir{d}, nil
}

type readOnlyDir struct{ Dir }

func (readOnlyDir) CreateTemp() (Temp, error) { return nil, errReadOnly }
func (readOnlyDir) Remove(string) error       { return errReadOnly }

// Sync still syncs, because a node may be writing the directory. Read-only file systems
// such as squashfs refuse the call, and have nothing to lose.
func (d readOnlyDir) Sync() error {
	if err := d.Dir.Sync(); !harmless(err) {
		return err
	}
	return nil
}
