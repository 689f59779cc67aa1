package journal

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync/atomic"

	"github.com/wpd-io/wpd/internal/base/localdisk"
)

// directory is a store's directory, which need not exist yet.
type directory struct {
	path string
	// base is the directory, or its nearest parent, that existed when the store was opened. Holding it
	// keeps the directory from being created below a mount point whose disk has been unmounted.
	base  *localdisk.Dir
	below string                        // the path from base to the directory; "": they are the same
	own   atomic.Pointer[localdisk.Dir] // nil until the directory exists
}

func openDirectory(path string) (*directory, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	d := &directory{path: path}
	for at := path; ; at = filepath.Dir(at) {
		if d.base, err = localdisk.OpenDir(at); err == nil {
			break
		}
		if !errors.Is(err, fs.ErrNotExist) || at == filepath.Dir(at) {
			return nil, err
		}
		d.below = filepath.Join(filepath.Base(at), d.below)
	}
	if d.below == "" {
		d.own.Store(d.base)
	}
	return d, nil
}

// handle returns the directory, or a *localdisk.GoneError. The error is fs.ErrNotExist only if the
// directory has not been created yet.
func (d *directory) handle() (*localdisk.Handle, error) {
	if own := d.own.Load(); own != nil {
		return own.Handle()
	}
	base, err := d.base.Handle()
	if err != nil {
		return nil, err
	}
	own, err := localdisk.OpenDir(d.path)
	if gone := base.Check(); gone != nil {
		if err == nil {
			_ = own.Close() // nothing was done with it
		}
		return nil, gone
	}
	if err != nil {
		return nil, err
	}
	if !d.own.CompareAndSwap(nil, own) {
		_ = own.Close() // nothing was done with it
	}
	return d.own.Load().Handle()
}

// make creates the directory and its parents. It syncs the name of one that exists too: the
// process that created it may have died before it could.
func (d *directory) make(syncDir func(path string) error) (*localdisk.Handle, error) {
	h, err := d.handle()
	if errors.Is(err, fs.ErrNotExist) {
		create := func() error { return d.base.Held().Root.MkdirAll(d.below, 0o700) }
		if err := localdisk.InheritOwnerOfDirs(d.path, create); err != nil {
			return nil, fmt.Errorf("create %s: %w", d.path, err)
		}
		h, err = d.handle()
	}
	if err != nil {
		return nil, err
	}
	parent := d.path
	for below := filepath.Clean(d.below); ; {
		parent = filepath.Dir(parent)
		if err := syncDir(parent); err != nil {
			return nil, err
		}
		if below = filepath.Dir(below); below == "." {
			return h, h.Check()
		}
	}
}

// lacks reports whether the directory that was opened has no such file, wherever its path leads now.
func (d *directory) lacks(name string) bool {
	own := d.own.Load()
	if own == nil {
		return false
	}
	_, err := own.Held().Root.Stat(name)
	return errors.Is(err, fs.ErrNotExist)
}

func (d *directory) list() ([]fs.DirEntry, error) {
	h, err := d.handle()
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return fs.ReadDir(h.Root.FS(), ".")
}

func (d *directory) close() error {
	err := d.base.Close()
	if own := d.own.Load(); own != nil {
		err = errors.Join(err, own.Close())
	}
	return err
}
