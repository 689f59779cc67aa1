package filebucket

import (
	"cmp"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/wpd-io/wpd/internal/base/localdisk"
)

// disk is a real file system below one directory.
type disk struct {
	root *localdisk.Dir
	// named makes temporary files where O_TMPFILE cannot; nil where it can.
	named *namedTemps
	// making keeps a new directory from being opened before it has the owner that its files will get.
	making sync.RWMutex

	remounting sync.Mutex
	mount      atomic.Pointer[localdisk.Handle] // what the open directories and named belong to
}

func openDisk(dir string) (*disk, error) {
	root, err := localdisk.OpenDir(dir)
	if err != nil {
		return nil, err
	}
	d := &disk{root: root}
	d.mount.Store(root.Held())
	return d, nil
}

func (d *disk) close() error {
	d.remounting.Lock()
	defer d.remounting.Unlock()
	var err error
	if d.named != nil {
		err = d.named.Close()
	}
	return errors.Join(err, d.root.Close())
}

// whileMounted runs op if the bucket's path leads to the directory that was opened. It returns op's
// result only if that is still so afterwards. Otherwise a create would be acknowledged where the next
// start does not look, and a deleted directory would pass for an empty one.
func (b *Bucket) whileMounted(op func() error) error {
	if b.dirs.isClosed() {
		return ErrClosed
	}
	if b.disk == nil {
		return op()
	}
	h, err := b.disk.root.Handle()
	if err != nil {
		return err
	}
	if h != b.disk.mount.Load() {
		if err := b.remount(); err != nil {
			return err
		}
	}
	err = op()
	if errors.Is(err, ErrPoisoned) {
		return err // it outlasts the outage
	}
	return cmp.Or(h.Check(), err)
}

// remount moves what the bucket holds open to the directory's new mount.
func (b *Bucket) remount() error {
	d := b.disk
	d.remounting.Lock()
	defer d.remounting.Unlock()
	h := d.root.Held()
	if h == d.mount.Load() {
		return nil
	}
	if d.named != nil {
		_ = d.named.Close() // it holds only a lock, perhaps on a dead device
		if err := d.named.open(); err != nil {
			// Not wrapped: the caller would take fs.ErrNotExist to be about the object.
			return errors.New("use the directory after it was mounted again: " + err.Error())
		}
	}
	b.dirs.forgetAll()
	d.mount.Store(h)
	return nil
}
