package cluster

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/wpd-io/wpd/cluster/raftlog"
	"github.com/wpd-io/wpd/cluster/raftstore"
	"github.com/wpd-io/wpd/internal/base/localdisk"
)

// openDirUnchanged is openDir for a dry run. Opening Raft's stores writes to them, so it opens a copy.
func (r *Recovery) openDirUnchanged(c Config) error {
	path, err := filepath.Abs(c.Dir)
	if err != nil {
		return &DataDirError{Dir: c.Dir, Reason: "has no absolute path", Err: err}
	}
	r.stores = raftstore.InMemory()
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	info, err := os.Stat(path)
	brokenLink := errors.Is(err, fs.ErrNotExist)
	if brokenLink || err == nil && !info.IsDir() {
		return &DataDirError{Dir: path, Reason: "is not a directory"}
	}
	if err := checkOurs(path); err != nil {
		return err
	}
	if r.dir, err = lockUnchanged(path); err != nil {
		return err
	}
	original := filepath.Join(path, raftName)
	if _, err := os.Stat(original); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := checkStoresFree(path); err != nil {
		return err
	}
	if r.copied, err = os.MkdirTemp("", "wpd-dry-run-"); err != nil {
		return err
	}
	if err := os.CopyFS(filepath.Join(r.copied, raftName), os.DirFS(original)); err != nil {
		return &DataDirError{Dir: path, Reason: "can't be copied for a dry run", Err: err}
	}
	r.stores, err = openStores(&dataDir{path: r.copied}, true, raftlog.New(c.Logger))
	if damaged, ok := errors.AsType[*DataDirError](err); ok {
		damaged.Dir = path
	}
	return err
}

// lockUnchanged locks a data directory without writing to it. It returns nil if the directory has no lock
// file.
func lockUnchanged(path string) (*dataDir, error) {
	f, err := os.OpenFile(filepath.Join(path, lockName), os.O_RDWR, 0) // as the real run needs it
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, &DataDirError{Dir: path, Reason: "can't be locked", Err: err}
	}
	locked, err := localdisk.TryLock(f)
	switch {
	case err != nil:
		err = &DataDirError{Dir: path, Reason: "can't be locked", Err: err}
	case !locked:
		err = &LockedError{Dir: path, PID: readPID(f)}
	default:
		return &dataDir{path: path, lock: f}, nil
	}
	_ = f.Close() // nothing was written
	return nil, err
}

// checkStoresFree finds a node whose lock file was deleted while it runs, by bbolt's lock on Raft's file.
func checkStoresFree(path string) error {
	f, err := os.Open(filepath.Join(path, raftName, raftstore.BoltName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return &DataDirError{Dir: path, Reason: "can't be copied for a dry run", Err: err}
	}
	defer f.Close() //nolint:errcheck // it was only opened
	free, err := localdisk.TryLock(f)
	switch {
	case err != nil:
		return &DataDirError{Dir: path, Reason: "can't be locked", Err: err}
	case !free:
		return &LockedError{Dir: path}
	}
	return localdisk.Unlock(f)
}
