package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/wpd-io/wpd/cluster/raftstore"
	"github.com/wpd-io/wpd/internal/base/localdisk"
)

// The files of the data directory. Only the raft subdirectory holds state: LOCK and VERSION
// are recreated if they are missing.
const (
	lockName    = "LOCK"    // locked while open; holds the process id
	versionName = "VERSION" // the format version of the directory, in decimal
	raftName    = "raft"

	dirVersion = 1
)

// dataDir is an open and locked data directory.
type dataDir struct {
	path string
	lock *os.File

	// These are nil in a dry run, which changes nothing in the directory.
	held   *localdisk.Dir
	opened fs.FileInfo
}

// openDataDir creates the directory if it is missing, locks it, and checks that it is a wpd
// data directory of a known version.
func openDataDir(path string) (_ *dataDir, err error) {
	path, err = filepath.Abs(path)
	if err != nil {
		return nil, &DataDirError{Dir: path, Reason: "has no absolute path", Err: err}
	}
	if err := makeDir(path); err != nil {
		return nil, err
	}
	// The check runs twice. The first keeps the lock file out of a foreign directory. The
	// second runs under the lock, so its result stays true.
	if err := checkOurs(path); err != nil {
		return nil, err
	}
	d := &dataDir{path: path}
	if d.lock, err = lockDir(path); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, d.close())
		}
	}()
	if d.held, err = localdisk.OpenDir(path); err != nil {
		return nil, &DataDirError{Dir: path, Reason: "can't be opened", Err: err}
	}
	d.opened = d.held.Held().Info
	if err := checkOurs(path); err != nil {
		return nil, err
	}
	if err := d.writeVersion(); err != nil {
		return nil, err
	}
	return d, nil
}

func makeDir(path string) error {
	info, err := os.Stat(path)
	switch {
	case err == nil && !info.IsDir():
		return &DataDirError{Dir: path, Reason: "is not a directory"}
	case err == nil:
		return nil
	case !errors.Is(err, fs.ErrNotExist):
		return &DataDirError{Dir: path, Reason: "can't be opened", Err: err}
	}
	if err := localdisk.MkdirAll(path, 0o700); err != nil {
		return &DataDirError{Dir: path, Reason: "can't be made", Err: err}
	}
	return syncDir(filepath.Dir(path))
}

// checkOurs refuses a directory that has foreign visible files, unless it also has wpd's
// version file or Raft's store.
func checkOurs(path string) error {
	entries, err := os.ReadDir(path)
	if err != nil {
		return &DataDirError{Dir: path, Reason: "can't be read", Err: err}
	}
	foreign := ""
	for _, e := range entries {
		switch e.Name() {
		case versionName:
			return checkVersion(path)
		case raftName:
			if _, err := os.Stat(filepath.Join(path, raftName, raftstore.BoltName)); err == nil {
				return nil
			}
		case lockName, versionName + ".tmp", "lost+found":
		default:
			if !strings.HasPrefix(e.Name(), ".") { // hidden, such as .keep or a filer's .snapshot
				foreign = e.Name()
			}
		}
	}
	if foreign != "" {
		return &DataDirError{Dir: path, Reason: fmt.Sprintf("is not one of wpd's and not empty: it holds %q", foreign)}
	}
	return nil
}

func checkVersion(path string) error {
	name := filepath.Join(path, versionName)
	b, err := os.ReadFile(name)
	if err != nil {
		return &DataDirError{Dir: path, Reason: "has a version file that can't be read", Err: err}
	}
	v, err := strconv.Atoi(strings.TrimSpace(string(b[:min(len(b), 64)])))
	switch {
	case err != nil || v < 1:
		return &DataDirError{Dir: path, Reason: fmt.Sprintf("has a version file that says %.64q, not a version", b)}
	case v > dirVersion:
		return &VersionError{What: "data directory " + path, Have: v, Known: dirVersion}
	}
	return nil
}

func lockDir(path string) (*os.File, error) {
	f, err := localdisk.InheritOwnerOfFile(os.OpenFile(filepath.Join(path, lockName), os.O_RDWR|os.O_CREATE, 0o600))
	if err != nil {
		return nil, &DataDirError{Dir: path, Reason: "can't be locked", Err: err}
	}
	ok, err := localdisk.TryLock(f)
	if err == nil && !ok {
		err = &LockedError{Dir: path, PID: readPID(f)}
	} else if err == nil {
		err = writePID(f)
	}
	if err != nil {
		_ = f.Close()
		if _, ok := errors.AsType[*LockedError](err); ok {
			return nil, err
		}
		return nil, &DataDirError{Dir: path, Reason: "can't be locked", Err: err}
	}
	return f, nil
}

// writePID records the process id for operators and error messages. The lock does not depend
// on it.
func writePID(f *os.File) error {
	if err := f.Truncate(0); err != nil {
		return err
	}
	_, err := f.WriteAt(fmt.Appendf(nil, "%d\n", os.Getpid()), 0)
	return err
}

func readPID(f *os.File) int {
	b := make([]byte, 32)
	n, err := f.ReadAt(b, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return 0
	}
	pid, err := strconv.Atoi(string(bytes.TrimSpace(b[:n])))
	if err != nil {
		return 0
	}
	return pid
}

// writeVersion writes the version file if there is none.
func (d *dataDir) writeVersion() error {
	name := filepath.Join(d.path, versionName)
	if _, err := os.Stat(name); err == nil {
		return nil
	}
	if err := raftstore.WriteSynced(name+".tmp", fmt.Appendf(nil, "%d\n", dirVersion)); err != nil {
		return &DataDirError{Dir: d.path, Reason: "can't be written to", Err: err}
	}
	if err := os.Rename(name+".tmp", name); err != nil {
		return &DataDirError{Dir: d.path, Reason: "can't be written to", Err: err}
	}
	return syncDir(d.path)
}

// makeRaft creates the directory of Raft's files and returns its path.
func (d *dataDir) makeRaft() (string, error) {
	path := filepath.Join(d.path, raftName)
	if err := localdisk.MkdirAll(path, 0o700); err != nil {
		return "", &DataDirError{Dir: d.path, Reason: "can't be written to", Err: err}
	}
	return path, syncDir(d.path)
}

// openStores opens raft's stores in a data directory and checks them for damage.
func openStores(d *dataDir, noSync bool, logger hclog.Logger) (*raftstore.Stores, error) {
	dir, err := d.makeRaft()
	if err != nil {
		return nil, err
	}
	s, err := raftstore.Open(dir, raftstore.Options{NoSync: noSync, Logger: logger, CheckCommand: checkEnvelope, SyncDir: syncDir, CheckDir: d.check})
	if errors.Is(err, raftstore.ErrLocked) {
		return nil, &LockedError{Dir: d.path}
	}
	if e, ok := errors.AsType[*raftstore.OpenError](err); ok {
		return nil, &DataDirError{Dir: d.path, Reason: e.Reason, Err: e.Err}
	}
	return s, err
}

func (d *dataDir) close() error {
	err := errors.Join(localdisk.Unlock(d.lock), d.lock.Close())
	if d.held != nil {
		err = errors.Join(err, d.held.Close())
	}
	return err
}

// syncDir makes the names in a directory durable.
func syncDir(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return &DataDirError{Dir: path, Reason: "can't be synced", Err: err}
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return &DataDirError{Dir: path, Reason: "can't be synced", Err: err}
	}
	return nil
}
