package journal

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/localdisk"
)

// disk is an open journal file. It bypasses the page cache where the file system allows that,
// which takes a fraction of the processor time. Buffers, offsets and lengths are multiples of blockBytes.
type disk struct {
	store  *Store
	dir    *localdisk.Handle // through which f was opened
	f      *os.File
	direct bool
}

// Delay returns for how long the oldest unfinished operation has waited for the disk, or 0.
func (s *Store) Delay() time.Duration { return s.waits.Oldest() }

// write runs one change to the disk, with its sync.
func (s *Store) write(do func() error) error {
	defer s.waits.Begin().End()
	return s.opts.Write(do)
}

// openExisting opens a journal's file. fs.ErrNotExist means that the store's own directory lacks it.
func (s *Store) openExisting(epoch fragment.Epoch) (*disk, error) {
	defer s.waits.Begin().End()
	dir, err := s.dir.handle()
	if err != nil {
		return nil, err
	}
	return s.openDisk(dir, epoch, 0)
}

func (s *Store) openDisk(dir *localdisk.Handle, epoch fragment.Epoch, flag int) (*disk, error) {
	f, err := localdisk.InheritOwnerOfFile(dir.Root.OpenFile(fileName(epoch), os.O_RDWR|flag, 0o600))
	if err != nil {
		return nil, fmt.Errorf("in %s: %w", s.opts.Dir, err)
	}
	return &disk{store: s, dir: dir, f: f, direct: !s.opts.NoSync && setDirect(f, true) == nil}, nil
}

// fallBack turns direct I/O off if err is a refusal of it, and reports whether to try again.
func (d *disk) fallBack(err error) bool {
	if !d.direct || !errors.Is(err, syscall.EINVAL) {
		return false
	}
	d.direct = false
	return setDirect(d.f, false) == nil
}

// ReadAt implements io.ReaderAt.
func (d *disk) ReadAt(b []byte, offset int64) (int, error) {
	defer d.store.waits.Begin().End()
	n, err := d.f.ReadAt(b, offset)
	if d.fallBack(err) {
		return d.f.ReadAt(b, offset)
	}
	return n, err
}

func (d *disk) write(b []byte, offset int64) error {
	_, err := d.f.WriteAt(b, offset)
	if d.fallBack(err) {
		_, err = d.f.WriteAt(b, offset)
	}
	return err
}

// commit calls write and syncs the file. Any failure wraps ErrDamaged: the system may have
// dropped the data, and a later sync would succeed without them.
func (d *disk) commit(write func() error) error {
	s, began := d.store, time.Now()
	err := s.write(func() error {
		if err := write(); err != nil || s.opts.NoSync {
			return err
		}
		return datasync(d.f)
	})
	if err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	s.metrics.synced(time.Since(began))
	return nil
}

func (s *Store) syncDir(path string) error {
	if s.opts.NoSync {
		return nil
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
