package journal

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/localdisk"
	"github.com/wpd-io/wpd/internal/base/waits"
)

const (
	// MaxBytesDefault is the default of Options.MaxBytes.
	MaxBytesDefault = 256 << 20
	// MaxBytesMin is the least that an operator may set. A journal must have room for a whole
	// fragment, which is uploaded only once it is committed. The smallest records take about
	// seven times their size if each is synced alone.
	MaxBytesMin = 128 << 20
	// MaxBytesMax is the most that an operator may set.
	MaxBytesMax = 4 << 30

	suffix = ".journal"
)

// Registry records which journals a node has opened. It tells a lost journal from one that
// never existed, so it must be stored with the node's identity, and not with the journals.
type Registry interface {
	Load() ([]fragment.Epoch, error)
	// Save replaces the list durably.
	Save([]fragment.Epoch) error
}

// Options configure a Store.
type Options struct {
	// Dir holds the files. It is created with the first one, and no other store may use it.
	// While it is unmounted, moved or replaced, all calls fail with a *localdisk.GoneError.
	// It is empty for the store of a node without a disk, which only makes Senders and is no Member.
	Dir string
	// Registry may be nil for a store that is only fenced. Every missing journal then counts as lost.
	Registry Registry
	// Admit is called before a writer may create a journal. It must confirm with the leader that the
	// chain is open, and return ErrFenced if it is not. Otherwise a paused writer could create again
	// what was fenced and deleted before this process started.
	Admit func(context.Context, fragment.Epoch) error
	// MaxBytes bounds one journal's file; 0 means MaxBytesDefault.
	MaxBytes int64
	// Spare returns by how many bytes the files may still grow; nil: as far as the disk allows.
	Spare  func() int64
	Logger *slog.Logger // nil: silent

	// NoSync skips all syncs. It is for tests that end nodes, but never the machine.
	NoSync bool
	// Write lets a test delay, fail or drop a write and its sync, which it does by calling write.
	Write func(write func() error) error
}

// Store is one node's journals. It implements Member, and is safe for concurrent use.
type Store struct {
	opts    Options
	dir     *directory
	metrics *metrics
	waits   waits.Tracker // the operations that wait for the disk

	registering lock                    // orders the calls of Registry.Save, and guards registered
	registered  map[fragment.Epoch]bool // as in the registry

	mu       sync.Mutex // guards what follows
	journals map[fragment.Epoch]*journal
	deleted  map[fragment.Epoch]bool // by this process; Admit covers earlier ones
	senders  map[*Sender]bool
	closed   bool
}

// journal is one chain's journal. Its file is read when it is first needed.
type journal struct {
	epoch fragment.Epoch
	bytes atomic.Int64 // size of the file

	lock lock  // held during I/O; guards what follows
	file *file // nil: not read yet, or err is set
	err  error // why it takes no more records: ErrDamaged, ErrClosed, or ErrFenced once it is deleted

	synced uint64 // the last record that was synced through a file that is closed now
}

// lock is a mutex that a context can interrupt. Unlike sync.Mutex it lets fake time advance.
type lock chan struct{}

func (l lock) acquire(ctx context.Context) error {
	select {
	case l <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (l lock) release() { <-l }

// Open returns the store in a directory. It writes nothing.
func Open(o Options) (*Store, error) {
	if o.MaxBytes == 0 {
		o.MaxBytes = MaxBytesDefault
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Write == nil {
		o.Write = func(write func() error) error { return write() }
	}
	s := &Store{
		opts: o, metrics: newMetrics(), registering: make(lock, 1), registered: make(map[fragment.Epoch]bool),
		journals: make(map[fragment.Epoch]*journal), deleted: make(map[fragment.Epoch]bool), senders: make(map[*Sender]bool),
	}
	if o.Registry != nil {
		epochs, err := o.Registry.Load()
		if err != nil {
			return nil, fmt.Errorf("read the list of journals: %w", err)
		}
		for _, epoch := range epochs {
			s.registered[epoch] = true
			s.journalLocked(epoch)
		}
	}
	if o.Dir == "" {
		return s, nil
	}
	var err error
	if s.dir, err = openDirectory(o.Dir); err != nil {
		return nil, fmt.Errorf("list the journals: %w", err)
	}
	if err := s.findFiles(); err != nil {
		return nil, errors.Join(fmt.Errorf("list the journals in %s: %w", o.Dir, err), s.dir.close())
	}
	return s, nil
}

// findFiles adds the journals that have a file.
func (s *Store) findFiles() error {
	entries, err := s.dir.list()
	if err != nil {
		return err
	}
	for _, e := range entries {
		n, err := strconv.ParseUint(strings.TrimSuffix(e.Name(), suffix), 16, 64)
		if err != nil || e.Name() != fileName(fragment.Epoch(n)) {
			continue
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		s.journalLocked(fragment.Epoch(n)).bytes.Store(info.Size())
	}
	return nil
}

func fileName(epoch fragment.Epoch) string { return fmt.Sprintf("%016x%s", uint64(epoch), suffix) }

func (s *Store) path(epoch fragment.Epoch) string { return filepath.Join(s.opts.Dir, fileName(epoch)) }

func (s *Store) journalLocked(epoch fragment.Epoch) *journal {
	j := s.journals[epoch]
	if j == nil {
		j = &journal{epoch: epoch, lock: make(lock, 1)}
		s.journals[epoch] = j
	}
	return j
}

// journal returns a chain's journal, which need not have a file yet.
func (s *Store) journal(epoch fragment.Epoch) (*journal, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed:
		return nil, ErrClosed
	case s.deleted[epoch]:
		return nil, errDeleted
	}
	return s.journalLocked(epoch), nil
}

var errDeleted = fmt.Errorf("%w: its chain is sealed, and it was deleted", ErrFenced)

// Epochs lists the chains that have a journal here, lost ones included.
func (s *Store) Epochs() []fragment.Epoch {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.journals))
}

// Replicate implements Member. It writes, syncs and acknowledges on the calling goroutine.
func (s *Store) Replicate(ctx context.Context, epoch fragment.Epoch, src Source) error {
	if err := s.admit(ctx, epoch); err != nil {
		return err
	}
	j, err := s.journal(epoch)
	if err != nil {
		return err
	}
	for b := (Batch{}); ; {
		last, err := s.append(ctx, j, b)
		if err != nil {
			return err
		}
		if err := src.Ack(last); err != nil {
			return err
		}
		if b, err = src.Next(ctx); err != nil {
			return err
		}
	}
}

// admit asks Admit unless the journal is registered. A registered journal is either the
// original or fenced, so a member can rejoin while there is no leader.
func (s *Store) admit(ctx context.Context, epoch fragment.Epoch) error {
	if known, err := s.isRegistered(ctx, epoch); known || err != nil {
		return err
	}
	return s.opts.Admit(ctx, epoch)
}

func (s *Store) append(ctx context.Context, j *journal, b Batch) (last uint64, err error) {
	if err := j.lock.acquire(ctx); err != nil {
		return 0, err
	}
	defer j.lock.release()
	if j.err == nil {
		if err := s.checkDir(j); err != nil {
			return 0, err
		}
	}
	if j.file == nil && j.err == nil {
		c, err := s.load(ctx, j, false, nil)
		if err != nil {
			return 0, err
		}
		s.checkComplete(j, &c)
	}
	switch {
	case j.err != nil:
		return 0, j.err
	case j.file.fenced:
		return 0, ErrFenced
	}
	err = j.file.append(b)
	j.bytes.Store(chunkOffset(j.file.chunks))
	if err != nil {
		return 0, s.failed(j, err)
	}
	// The next start would not find records in a directory that has left its path.
	if err := s.checkHandle(j.file.disk.dir); err != nil {
		return 0, err
	}
	return j.file.last, nil
}

// checkDir returns an error while the directory is not at its path. It is ErrDamaged if the journal's
// file was deleted with it. After a remount, checkDir closes the file, so that it is read again.
func (s *Store) checkDir(j *journal) error {
	defer s.waits.Begin().End()
	h, err := s.dir.handle()
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err == nil:
		if j.file != nil && j.file.disk.dir != h {
			_ = j.close() // all that was acknowledged is synced, and its device may be dead
		}
		return nil
	}
	wasOpened := j.file != nil || j.synced > 0 || j.err != nil
	if !wasOpened || !s.dir.lacks(fileName(j.epoch)) {
		return err
	}
	if _, missing := os.Stat(s.path(j.epoch)); missing == nil {
		return fmt.Errorf("%s: %w", s.path(j.epoch), errMountedLate)
	}
	if j.err == nil {
		_ = s.failed(j, fmt.Errorf("%w: %s: %w", ErrDamaged, s.path(j.epoch), errMissing)) // j.err has it
	}
	return j.err
}

func (s *Store) checkHandle(h *localdisk.Handle) error {
	defer s.waits.Begin().End()
	return h.Check()
}

var (
	errMissing     = errors.New("the file is missing")
	errMountedLate = errors.New("the file is in a directory that was mounted or put there after the node's start: restart the node to use it")
)

// checkComplete marks a journal as damaged if its file has lost records that this process synced.
func (s *Store) checkComplete(j *journal, c *contents) {
	if j.err == nil && c.last < j.synced {
		_ = s.failed(j, fmt.Errorf("%w: %s ends at record %d, but record %d was synced", ErrDamaged, s.path(j.epoch), c.last, j.synced))
	}
}

// Fence implements Member. A journal that never existed is created, fenced and empty.
func (s *Store) Fence(ctx context.Context, epoch fragment.Epoch, progress Progress) (Held, error) {
	j, err := s.journal(epoch)
	if err != nil {
		return Held{}, err
	}
	if err := j.lock.acquire(ctx); err != nil {
		return Held{}, err
	}
	defer j.lock.release()
	if j.err != nil && !errors.Is(j.err, ErrDamaged) {
		return Held{}, j.err
	}
	if err := s.checkDir(j); errors.Is(err, ErrDamaged) {
		return (&contents{damage: err}).held(), nil
	} else if err != nil {
		return Held{}, err
	}
	if j.file != nil {
		if h := j.file.header; !h.fenced {
			h.fenced = true
			_ = s.failed(j, j.file.setHeader(h)) // j.err has it
		}
		if err := j.close(); err != nil {
			return Held{}, err
		}
	}
	// The answer comes from the disk, so a member needs no memory for records.
	c, err := s.load(ctx, j, true, progress)
	if err != nil {
		return Held{}, err
	}
	if j.file != nil {
		if err := s.checkHandle(j.file.disk.dir); err != nil {
			return Held{}, err
		}
	}
	s.checkComplete(j, &c)
	c.damage = j.err
	return c.held(), nil
}

// load reads the journal's file, or creates it. Afterwards j.file or j.err is set, unless it
// returns an error, which may pass.
func (s *Store) load(ctx context.Context, j *journal, fence bool, progress Progress) (c contents, err error) {
	known, err := s.isRegistered(ctx, j.epoch)
	if err != nil {
		return c, err
	}
	path := s.path(j.epoch)
	d, err := s.openExisting(j.epoch)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		c.damage = errMissing
	case err != nil:
		return c, err
	default:
		defer func() {
			if j.file == nil || j.file.disk != d {
				_ = d.f.Close() // nothing was acknowledged through it
			}
		}()
		info, err := d.f.Stat()
		if err != nil {
			return c, err
		}
		if c, err = scan(progressReader{d, progress}, info.Size(), j.epoch); err != nil {
			return c, err
		}
	}
	switch {
	case j.err != nil:
		return c, nil
	case c.damage != nil && !known && c.chunks == 0:
		// No record is accepted before the journal is registered. What is here is half created at most.
		c = contents{header: header{epoch: j.epoch, start: firstPosition, first: 1}, tail: firstPosition}
		created, err := s.create(j.epoch)
		if err != nil {
			return c, err
		}
		if err := s.resume(ctx, j, created, &c, fence); err != nil {
			return c, errors.Join(err, created.f.Close())
		}
		return c, nil
	case c.damage != nil:
		_ = s.failed(j, fmt.Errorf("%w: %s: %w", ErrDamaged, path, c.damage))
		return c, nil
	}
	if err := s.failed(j, s.resume(ctx, j, d, &c, fence)); j.err == nil {
		return c, err
	}
	return c, nil
}

// create makes an empty file with a durable name.
func (s *Store) create(epoch fragment.Epoch) (d *disk, err error) {
	err = s.write(func() error {
		dir, err := s.dir.make(s.syncDir)
		if err != nil {
			return err
		}
		if d, err = s.openDisk(dir, epoch, os.O_CREATE|os.O_TRUNC); err != nil || s.opts.NoSync {
			return err
		}
		return dir.File.Sync()
	})
	if err != nil && d != nil {
		err = errors.Join(err, d.f.Close())
	}
	return d, err
}

// MakeDir creates the store's directory now, so that a bad one is noticed before it is needed.
func (s *Store) MakeDir() error {
	_, err := s.dir.make(s.syncDir)
	return err
}

// resume syncs and registers a file, and sets j.file.
func (s *Store) resume(ctx context.Context, j *journal, d *disk, c *contents, fence bool) error {
	c.fenced = c.fenced || fence
	f, err := resume(d, c, int(s.opts.MaxBytes/chunkBytes))
	if err != nil {
		if known, _ := s.isRegistered(ctx, j.epoch); !known {
			return fmt.Errorf("create %s: %v", d.f.Name(), err) //nolint:errorlint // not final: nothing was acknowledged
		}
		return err
	}
	if err := s.register(ctx, j.epoch, true); err != nil {
		return err
	}
	j.file = f
	j.bytes.Store(chunkOffset(f.chunks))
	return nil
}

// failed returns err. If that is ErrDamaged, the journal accepts nothing more.
func (s *Store) failed(j *journal, err error) error {
	if errors.Is(err, ErrDamaged) {
		s.opts.Logger.Error("journal is damaged; it no longer counts as a copy", "chain", uint64(j.epoch), "err", err)
		s.metrics.damaged.Inc()
		j.err = errors.Join(err, j.close())
	}
	return err
}

func (j *journal) close() error {
	if j.file == nil {
		return nil
	}
	f := j.file.disk.f
	j.synced = max(j.synced, j.file.last)
	j.file = nil
	return f.Close()
}

func (s *Store) isRegistered(ctx context.Context, epoch fragment.Epoch) (bool, error) {
	if err := s.registering.acquire(ctx); err != nil {
		return false, err
	}
	defer s.registering.release()
	return s.registered[epoch] || s.opts.Registry == nil, nil
}

// register adds a journal to the registry, or removes it.
func (s *Store) register(ctx context.Context, epoch fragment.Epoch, present bool) error {
	if err := s.registering.acquire(ctx); err != nil {
		return err
	}
	defer s.registering.release()
	if s.registered[epoch] == present || s.opts.Registry == nil {
		return nil
	}
	next := maps.Clone(s.registered)
	if next[epoch] = true; !present {
		delete(next, epoch)
	}
	if err := s.opts.Registry.Save(slices.Sorted(maps.Keys(next))); err != nil {
		return fmt.Errorf("save the list of journals: %w", err)
	}
	s.registered = next
	return nil
}

// Delete removes a journal. The chain's Seal must be committed.
func (s *Store) Delete(ctx context.Context, epoch fragment.Epoch) error {
	j, err := s.journal(epoch)
	if errors.Is(err, errDeleted) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := j.lock.acquire(ctx); err != nil {
		return err
	}
	defer j.lock.release()
	if errors.Is(j.err, ErrClosed) {
		return j.err
	}
	j.err = errDeleted
	if err := j.close(); err != nil {
		return err
	}
	// The name is not synced. If the file comes back, Open finds it, and it is deleted again.
	err = s.write(func() error { return s.remove(epoch) })
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := s.register(ctx, epoch, false); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.journals, epoch)
	s.deleted[epoch] = true
	return nil
}

// remove deletes a journal's file.
func (s *Store) remove(epoch fragment.Epoch) error {
	dir, err := s.dir.handle()
	if err == nil {
		return dir.Root.Remove(fileName(epoch))
	}
	if s.dir.lacks(fileName(epoch)) {
		return nil
	}
	return err
}

// Close waits for the writes in progress and closes the files. It does not close Senders.
func (s *Store) Close() error {
	s.mu.Lock()
	s.closed = true
	journals := slices.Collect(maps.Values(s.journals))
	s.mu.Unlock()
	var errs []error
	for _, j := range journals {
		j.lock <- struct{}{}
		j.err = ErrClosed
		errs = append(errs, j.close())
		j.lock.release()
	}
	if s.dir != nil {
		errs = append(errs, s.dir.close())
	}
	return errors.Join(errs...)
}
