package reserve

import (
	"errors"
	"io/fs"
	"iter"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/wpd-io/wpd/internal/base/localdisk"
)

// A node that shares a short disk keeps its reserve in a named file, which outlasts its process. Otherwise the waiting appends of
// the other nodes would take that space, and the node could not start again. The running node holds a lock on the file, and
// any node that starts may take over an unlocked one. So there are no more files than nodes have run at once.

// namePrefix is skipped by the bucket's listings.
const namePrefix = ".wpd-reserve-"

// onOneDisk reports whether a data directory is on the disk of dir, or will be once it is made.
func onOneDisk(dir, dataDir string) bool {
	for dataDir != "" && dataDir != filepath.Dir(dataDir) {
		if _, err := os.Stat(dataDir); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		dataDir = filepath.Dir(dataDir)
	}
	return localdisk.SameSpace(dir, dataDir)
}

// keep moves the reserve to a named file, if there is space to write it again. After a failure the next call tries again.
func (b *ballast) keep(free int64) {
	if !b.shared || b.named || free <= b.size {
		return
	}
	file, err := localdisk.InheritOwnerOfFile(os.CreateTemp(b.dir, namePrefix))
	if err != nil {
		b.log.Debug("cannot create a file for the reserve", "err", err)
		return
	}
	locked, err := lock(file)
	if err != nil { // without locks, no node could tell whether the file is in use
		b.shared = false
		b.log.Warn("the reserve will not outlast this process: a restart on a full disk may fail", "dir", b.dir, "err", errors.Join(err, remove(file)))
		return
	}
	if locked { // otherwise a node that starts has taken it over
		b.file, file = file, b.file
		b.named = true
		b.size = 0
	}
	if file != nil {
		_ = file.Close() // nothing in it is needed
	}
}

// takeOver continues with the reserve of a node that has stopped. If space is plentiful, it removes all such reserves.
func (b *ballast) takeOver(free int64) {
	if free > lowBytes {
		if err := removeUnused(b.dir); err != nil {
			b.log.Warn("cannot remove the reserve of a node that has stopped", "dir", b.dir, "err", err)
		}
		return
	}
	if !b.shared {
		return
	}
	b.file, b.size = largestUnused(b.dir)
	b.named = b.file != nil
}

// MakeRoom runs open, which opens a bucket. That needs an empty file, and a full XFS refuses even one. So if open
// finds no space, MakeRoom frees a little of what a stopped node has kept, and runs it again.
func MakeRoom(bucketURL string, open func() error) error {
	refused := open()
	if !noSpace(refused) {
		return refused
	}
	file, size := largestUnused(dirOf(bucketURL))
	if file == nil {
		return refused
	}
	err := file.Truncate(max(size-slackBytes, 0))
	if err := errors.Join(err, localdisk.Unlock(file), file.Close()); err != nil {
		return errors.Join(refused, err)
	}
	return open()
}

// RemoveUnused frees the space that stopped nodes have kept on the disk of a bucket, for a command that needs it.
func RemoveUnused(bucketURL string) error { return removeUnused(dirOf(bucketURL)) }

// dirOf returns the directory of a bucket's reserves, or "" if the bucket is no directory.
func dirOf(bucketURL string) string {
	if u, err := url.Parse(bucketURL); err == nil && u.Scheme == "file" {
		return filepath.FromSlash(u.Path)
	}
	return ""
}

func removeUnused(dir string) (err error) {
	for file := range unused(dir) {
		err = errors.Join(err, remove(file))
	}
	return err
}

// largestUnused locks the largest reserve that no process holds. It returns nil if there is none.
func largestUnused(dir string) (largest *os.File, size int64) {
	for file, n := range unused(dir) {
		if largest == nil || n > size {
			largest, file = file, largest
			size = n
		}
		if file != nil {
			_ = errors.Join(localdisk.Unlock(file), file.Close()) // nothing was written
		}
	}
	return largest, size
}

// unused locks and yields the reserves that no process holds, with their sizes. The caller closes them.
// It passes over what it cannot open, such as the files of another user, or the directory "".
func unused(dir string) iter.Seq2[*os.File, int64] {
	return func(yield func(*os.File, int64) bool) {
		entries, _ := os.ReadDir(dir) // the bucket's own requests report a directory that cannot be read
		for _, e := range entries {
			if !strings.HasPrefix(e.Name(), namePrefix) || !e.Type().IsRegular() {
				continue
			}
			file, err := os.OpenFile(filepath.Join(dir, e.Name()), os.O_RDWR, 0)
			if err != nil {
				continue
			}
			locked, lockErr := lock(file)
			info, err := file.Stat()
			if !locked || lockErr != nil || err != nil {
				_ = file.Close() // nothing was written
			} else if !yield(file, info.Size()) {
				return
			}
		}
	}
}

// lock reports false if another process holds the file, or has removed it since it was opened.
func lock(file *os.File) (bool, error) {
	if locked, err := localdisk.TryLock(file); !locked {
		return false, err
	}
	_, err := os.Stat(file.Name()) // no name is used twice
	return err == nil, nil
}

// remove deletes and closes a reserve that the caller has locked.
func remove(file *os.File) error {
	err := os.Remove(file.Name())
	if errors.Is(err, fs.ErrNotExist) { // an operator has removed it
		err = nil
	}
	return errors.Join(err, file.Close())
}
