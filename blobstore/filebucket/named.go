package filebucket

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/wpd-io/wpd/internal/base/localdisk"
)

// namedTemps makes named temporary files, in a hidden directory at the top of the bucket. While it is open it holds a
// shared lock on a file there. A process that gets that lock exclusively knows that no other is writing, on any
// machine, and may remove leftover files.
type namedTemps struct {
	root *localdisk.Dir

	mu   sync.Mutex
	lock *os.File // nil while closed
}

const (
	// tempsName is the hidden directory.
	tempsName = reserved + "tmp"
	// lockName is the file in the hidden directory that is locked.
	lockName = "lock"
)

// open makes the hidden directory, cleans it if no other process uses it, and keeps the lock.
func (n *namedTemps) open() error {
	root := n.root.Held().Root
	if err := root.Mkdir(tempsName, dirMode); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("cannot be written: %w", err)
	}
	localdisk.InheritOwner(filepath.Join(root.Name(), tempsName))
	f, err := localdisk.InheritOwnerOfFile(root.OpenFile(filepath.Join(tempsName, lockName), os.O_CREATE|os.O_RDWR, fileMode))
	if err != nil {
		return fmt.Errorf("lock temporary files: %w", err)
	}
	if ok, err := tryLock(f); err != nil {
		return errors.Join(fmt.Errorf("lock temporary files: %w", err), f.Close())
	} else if ok {
		if err := removeTemps(root); err != nil {
			return errors.Join(err, f.Close())
		}
	}
	// Another process may clean between the two locks. This one has no files there yet.
	if err := shareLock(f); err != nil {
		return errors.Join(fmt.Errorf("lock temporary files: %w", err), f.Close())
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lock = f
	return nil
}

// clean removes what processes that are gone have left, if there is anything.
func (n *namedTemps) clean() error {
	if _, err := n.root.Held().Root.Stat(tempsName); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := n.open(); err != nil {
		return err
	}
	return n.Close()
}

// removeTemps empties the hidden directory, but for the lock. The caller holds it
// exclusively.
func removeTemps(root *os.Root) error {
	entries, err := fs.ReadDir(root.FS(), tempsName)
	if err != nil {
		return fmt.Errorf("list temporary files: %w", err)
	}
	for _, e := range entries {
		if e.Name() == lockName {
			continue
		}
		if err := root.Remove(filepath.Join(tempsName, e.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove a left-over temporary file: %w", err)
		}
	}
	return nil
}

// Close gives the lock back. It may be called again.
func (n *namedTemps) Close() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.lock == nil {
		return nil
	}
	f := n.lock
	n.lock = nil
	return f.Close()
}

// namedTemp is a temporary file with a name.
type namedTemp struct {
	f    *os.File
	dir  *localdisk.Handle // the bucket's
	path string            // relative to dir; "" once removed
}

func (n *namedTemps) create() (Temp, error) {
	dir := n.root.Held()
	path := filepath.Join(tempsName, unique())
	f, err := localdisk.InheritOwnerOfFile(dir.Root.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, fileMode))
	if err != nil {
		// Not wrapped: the caller would take fs.ErrExist or fs.ErrNotExist to be about the object.
		return nil, fmt.Errorf("create %s: %v", filepath.Join(dir.Root.Name(), path), err)
	}
	return &namedTemp{f: f, dir: dir, path: path}, nil
}

func (t *namedTemp) Write(parts [][]byte) error {
	for _, p := range parts {
		if _, err := t.f.Write(p); err != nil {
			return err
		}
	}
	return nil
}

func (t *namedTemp) Sync() error { return t.f.Sync() }

// remove takes the temporary name away. If that fails, the next open of the
// bucket does it.
func (t *namedTemp) remove() {
	if t.path != "" {
		_ = t.dir.Root.Remove(t.path)
		t.path = ""
	}
}

func (t *namedTemp) Close() error {
	t.remove()
	return t.f.Close()
}

// unique returns a random file name.
func unique() string { return rand.Text() }

func ignoreEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
