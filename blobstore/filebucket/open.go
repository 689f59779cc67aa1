package filebucket

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/wpd-io/wpd/internal/base/localdisk"
)

const (
	// fileMode and dirMode keep logs from users outside the group.
	fileMode = 0o640
	dirMode  = 0o750
)

// Open opens the bucket in a directory of this machine's file systems. The
// directory and its parents are made, durably, if missing; what a process that
// died has left half-written is removed. It fails if the directory cannot be
// written, if it is a file, or if its file system has no hard links.
func Open(dir string) (*Bucket, error) {
	b, err := open(dir, false)
	if err != nil {
		return nil, fmt.Errorf("open bucket directory %s: %w", dir, err)
	}
	return b, nil
}

// open is Open. alwaysNamed disables O_TMPFILE, for tests.
func open(dir string, alwaysNamed bool) (*Bucket, error) {
	if err := supported(); err != nil {
		return nil, err
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	if err := makeDurable(dir); err != nil {
		return nil, err
	}
	d, err := openDisk(dir)
	if err != nil {
		return nil, err
	}
	b := OpenFS(d, dir)
	b.disk = d
	temps := &namedTemps{root: d.root}
	if alwaysNamed || !unnamedWorks(d, dir) {
		d.named = temps
		err = temps.open()
	} else {
		err = temps.clean()
	}
	if err == nil {
		err = errors.Join(probe(b), removeProbes(b))
	}
	if err != nil {
		return nil, errors.Join(err, b.Close())
	}
	return b, nil
}

// probe makes, names and removes a file, as Create and Delete will.
func probe(b *Bucket) error {
	d, err := b.dirs.get("", false)
	if err != nil {
		return err
	}
	defer b.dirs.put(d)
	t, err := d.h.CreateTemp()
	if err != nil {
		return fmt.Errorf("cannot be written: %w", err)
	}
	defer t.Close() //nolint:errcheck // the file is empty, so the error does not matter
	name := probePrefix + unique()
	if _, err := d.h.Link(t, name); err != nil {
		return fmt.Errorf("hard links do not work: %w", err)
	}
	return removeProbe(d, name)
}

// probePrefix starts the names of probe's files.
const probePrefix = reserved + "probe-"

// removeProbe removes a probe file, unless another process has already done so.
func removeProbe(d *dir, name string) error {
	if err := d.h.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// removeProbes removes what probes that crashed have left.
func removeProbes(b *Bucket) error {
	d, err := b.dirs.get("", false)
	if err != nil {
		return err
	}
	defer b.dirs.put(d)
	var names []string
	err = b.dirs.fs.ReadDir(b.dirs.root, func(name string, _ bool) bool {
		if strings.HasPrefix(name, probePrefix) {
			names = append(names, name)
		}
		return true
	})
	for _, name := range names {
		err = errors.Join(err, removeProbe(d, name))
	}
	return err
}

// unnamedWorks reports whether files made with O_TMPFILE can be given a name, which needs the file system's support and
// a mounted /proc. Any error counts as no. A real problem then shows again with named files.
func unnamedWorks(d *disk, dir string) bool {
	b := OpenFS(d, dir)
	defer b.Close() // it closes only a directory handle
	return probe(b) == nil
}

// makeDurable makes a directory and its parents, each durable before the next. It syncs the entries of existing ones
// too, because the process that made them may have crashed before it did. Existing parents that may not be opened are
// skipped.
func makeDurable(dir string) error {
	info, err := os.Stat(dir)
	missing := errors.Is(err, fs.ErrNotExist)
	switch {
	case err != nil && !missing:
		return err
	case err == nil && !info.IsDir():
		return fmt.Errorf("%s is not a directory but a file: %w", dir, syscall.ENOTDIR)
	}
	up := filepath.Dir(dir)
	if up == dir {
		return nil
	}
	if err := makeDurable(up); err != nil {
		return err
	}
	if missing {
		if err := os.Mkdir(dir, dirMode); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		localdisk.InheritOwner(dir)
	}
	if err := syncDir(up); err != nil && (missing || !harmless(err)) {
		return fmt.Errorf("fsync %s: %w", up, err)
	}
	return nil
}

// harmless reports whether a parent that existed before cannot be fsynced for
// a reason that says nothing about its entries: no permission, or a kind of
// file system that has nothing to sync.
func harmless(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EINVAL) ||
		errors.Is(err, syscall.EROFS) || errors.Is(err, errors.ErrUnsupported)
}

func syncDir(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// Mkdir also passes on a directory that exists, because the process that made it may not have done so yet.
func (d *disk) Mkdir(path string) error {
	d.making.Lock()
	defer d.making.Unlock()
	err := d.mkdir(path)
	if err == nil || errors.Is(err, fs.ErrExist) {
		localdisk.InheritOwner(path)
	}
	return err
}

func (d *disk) OpenDir(path string) (Dir, error) {
	d.making.RLock()
	defer d.making.RUnlock()
	return d.openDir(path)
}

func (d *disk) ReadDir(path string, each func(name string, isDir bool) bool) error {
	f, err := d.openListing(path)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // read only, so the error does not matter
	for {
		entries, err := f.ReadDir(1024)
		for _, e := range entries {
			kind := e.Type()
			if kind&fs.ModeSymlink != 0 {
				kind = linkedKind(f, e.Name())
			}
			if (kind.IsRegular() || kind.IsDir()) && !each(e.Name(), kind.IsDir()) {
				return nil
			}
		}
		if len(entries) == 0 || err != nil {
			return ignoreEOF(err)
		}
	}
}
