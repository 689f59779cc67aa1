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

// keep moves the reserve to a named file, if there is space to write it again. After a failure the next call tries again.
func (b *ballast) keep(free int64) {
	if !b.shared || b.named || free <= b.size {
		return
	}
	file, err := os.CreateTemp(b.dir, namePrefix)
	if err != nil {
		b.log.Debug("cannot create a file for the reserve", "err", err)
		return
	}
	locked, err := localdisk.TryLock(file)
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
	for file, size := range unused(b.dir) {
		b.file = file
		b.named = true
		b.size = size
		return
	}
}

// RemoveUnused frees the space that stopped nodes have kept on the disk of a bucket, for a command that needs it.
func RemoveUnused(bucketURL string) error {
	if dir := dirOf(bucketURL); dir != "" {
		return removeUnused(dir)
	}
	return nil
}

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

// unused locks and yields the reserves that no process holds, with their sizes. The caller closes them.
// It passes over what it cannot open, such as the files of another user.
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
			locked, lockErr := localdisk.TryLock(file)
			info, err := file.Stat()
			if !locked || lockErr != nil || err != nil {
				_ = file.Close() // nothing was written
			} else if !yield(file, info.Size()) {
				return
			}
		}
	}
}

// remove deletes and closes a reserve that the caller has locked.
func remove(file *os.File) error {
	err := os.Remove(file.Name())
	if errors.Is(err, fs.ErrNotExist) { // its last holder has removed it
		err = nil
	}
	return errors.Join(err, file.Close())
}
