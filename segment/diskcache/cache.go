// Package diskcache keeps byte strings in a directory, one checksummed file each, up to a
// total size. The least recently used file is evicted first; after a restart, files count
// as used when they were written.
//
// No disk fault reaches the caller: a bad file is a miss, and a failed write is dropped.
// Both are counted and logged. A read that hangs is a miss too, and so are all further reads
// until it returns. Nothing is synced, because the checksum exposes a file that a crash has
// torn. One goroutine makes all changes to the directory.
package diskcache

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/localdisk"
	"github.com/wpd-io/wpd/internal/base/waits"
	"github.com/wpd-io/wpd/internal/telemetry"
)

// The range and the default of Config.Bytes.
const (
	BytesMin     = 1 << 20
	BytesMax     = 2 << 40
	BytesDefault = 10 << 30
)

const (
	// filesMax bounds the memory for the list of files (about 40 MB) and the time to open.
	filesMax = 250_000
	// queueBytesMax bounds the data that waits to be written. It holds one reader's prefetch.
	queueBytesMax = 64 << 20
	// readWait is how long a reader waits for the disk. By then the bucket would have answered.
	readWait = 500 * time.Millisecond
	// closeWait is how long Close waits for one change to the directory.
	closeWait = 2 * time.Second
)

// Config says where a Cache is and how large it may grow.
type Config struct {
	Dir   string
	Bytes int64 // each file counts as a multiple of 4 KiB
	// Spare returns how many more bytes the disk can spare. If that is negative, the
	// next write evicts as much. nil: the disk has room.
	Spare  func() int64
	Logger *slog.Logger
	// IO lets a test delay or fail each read, write and deletion of a file, which it does by calling do.
	IO func(do func() error) error
}

// Cache is an open cache directory. Safe for concurrent use.
type Cache struct {
	cfg      Config
	dir      *localdisk.Dir // nil if it could not be made
	lock     *os.File       // dir, opened for its lock
	unusable error          // why dir is nil
	disk     disk
	filesMax int

	queue   chan pending
	abandon atomic.Bool   // Close has given up on the queue
	done    chan struct{} // closed when the writer has ended and unlocked the directory

	reads, changes waits.Tracker // the operations that wait for the disk

	metrics           metrics
	readLog, writeLog telemetry.LogLimiter

	mu      sync.Mutex
	closed  bool
	entries map[id]*list.Element
	order   list.List // of *entry, the most recently used first
	bytes   int64     // of entries, in blocks
	queued  int64     // of queue and the write in progress, in blocks
}

// entry is one file. It stays until the file is gone, so that Cache.bytes is never too low.
type entry struct {
	id      id
	size    int64
	invalid bool // damaged, or being removed; guarded by Cache.mu
}

// Open makes the directory if needed, locks it, and lists the files of earlier runs. A disk
// that is full or read-only is no error.
func Open(cfg Config) (*Cache, error) { return open(cfg, osDisk) }

func open(cfg Config, d disk) (*Cache, error) {
	if cfg.IO == nil {
		cfg.IO = func(do func() error) error { return do() }
	}
	c := &Cache{
		cfg: cfg, disk: d, filesMax: filesMax, metrics: newMetrics(), entries: make(map[id]*list.Element),
		queue: make(chan pending, queueBytesMax/blockBytes), done: make(chan struct{}),
	}
	err := d.mkdir(cfg.Dir, 0o700)
	switch {
	case errors.Is(err, syscall.EROFS), errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		c.unusable, err = err, nil
		cfg.Logger.Warn("the disk cache is off until the next start, because its directory cannot be made", "err", c.unusable)
	case err == nil:
		err = c.openDir()
	}
	if err != nil {
		return nil, fmt.Errorf("cache directory %s: %w", cfg.Dir, err)
	}
	go c.run()
	return c, nil
}

func (c *Cache) openDir() (err error) {
	if c.dir, err = localdisk.OpenDir(c.cfg.Dir); err != nil {
		return err
	}
	if err := c.lockAndList(); err != nil {
		return errors.Join(err, c.dir.Close())
	}
	return nil
}

// inDir runs do on the directory that was opened, unless it has been unmounted, moved or replaced.
func (c *Cache) inDir(do func(dir *os.Root) error) error {
	return c.cfg.IO(func() error {
		h, err := c.dir.Handle()
		if err != nil {
			return err
		}
		return do(h.Root)
	})
}

// lockAndList locks the directory itself, which also works on a read-only disk.
func (c *Cache) lockAndList() error {
	dir, err := c.dir.Held().Root.Open(".")
	if err != nil {
		return err
	}
	locked, err := localdisk.TryLock(dir)
	if err == nil && !locked {
		err = errors.New("another node is using it; give each node its own")
	}
	if err != nil {
		return errors.Join(err, dir.Close())
	}
	c.lock = dir
	found, err := listFiles(dir)
	if err != nil {
		return errors.Join(err, c.unlock())
	}
	for _, e := range found {
		c.add(e)
	}
	return nil
}

func (c *Cache) unlock() error {
	if c.lock == nil {
		return nil
	}
	defer c.changes.Begin().End()
	return errors.Join(localdisk.Unlock(c.lock), c.lock.Close(), c.dir.Close())
}

// Delay returns for how long the oldest unfinished operation has waited for the disk, or 0.
func (c *Cache) Delay() time.Duration { return max(c.reads.Oldest(), c.changes.Oldest()) }

// Close writes what is queued, as long as ctx allows, and unlocks the directory. If the
// disk hangs, Close returns within closeWait, and the lock ends with the write.
func (c *Cache) Close(ctx context.Context) {
	c.mu.Lock()
	if !c.closed {
		c.closed = true
		close(c.queue)
	}
	c.mu.Unlock()
	defer context.AfterFunc(ctx, func() { c.abandon.Store(true) })()
	for waited := c.changes.Oldest(); waited < closeWait; waited = c.changes.Oldest() {
		select {
		case <-c.done:
			return
		case <-time.After(closeWait - waited):
		}
	}
	c.abandon.Store(true)
	c.cfg.Logger.Warn("a write to the disk cache has not returned", "dir", c.cfg.Dir)
}

// Scope is a part of a Cache with keys of its own. It implements segment.DiskCache.
type Scope struct {
	c    *Cache
	name string
}

// Scope returns the part with the given name. Files of other scopes are never served
// from it, and are evicted like any others.
func (c *Cache) Scope(name string) Scope { return Scope{c, name} }

// Has reports whether there is a file for key. It does no I/O.
func (s Scope) Has(key string) bool { return s.c.use(idOf(s.name, key)) != nil }

// Get passes the bytes under key to accept, and reports whether they were found and
// accepted. A file that is damaged or refused is not read again. Get waits for the disk
// for at most readWait.
func (s Scope) Get(key string, accept func(data []byte) error) bool {
	c := s.c
	if e := c.use(idOf(s.name, key)); e != nil {
		data, err := c.read(e)
		if err == nil {
			err = accept(data)
		}
		switch {
		case err == nil:
			c.metrics.hits.Inc()
			return true
		case errors.Is(err, errHangs):
			c.warn(&c.readLog, "the disk of the cache does not answer; reading from the bucket until it does", "dir", c.cfg.Dir)
		case errs.Has[*localdisk.GoneError](err):
			c.warn(&c.readLog, "the directory of the disk cache is gone; reading from the bucket until it is back", "err", err)
		case c.invalidate(e):
			c.metrics.readErrors.Inc()
			c.warn(&c.readLog, "a file of the disk cache is unusable; reading from the bucket", "file", e.id.path(c.cfg.Dir), "key", key, "err", err)
		}
	}
	c.metrics.misses.Inc()
	return false
}

var errHangs = errors.New("the disk does not answer")

// read returns the data of an entry, or errHangs. A system call cannot be interrupted, so it runs
// on a goroutine that read may leave behind. None starts while such a one exists, which bounds
// them by the number of concurrent callers.
func (c *Cache) read(e *entry) ([]byte, error) {
	if c.reads.Oldest() >= readWait {
		return nil, errHangs
	}
	var data []byte
	result := make(chan error, 1)
	op := c.reads.Begin()
	go func() {
		err := c.inDir(func(dir *os.Root) (err error) {
			data, err = readFile(dir, e)
			return err
		})
		op.End()
		result <- err
	}()
	timeout := time.NewTimer(readWait)
	defer timeout.Stop()
	select {
	case err := <-result:
		return data, err
	case <-timeout.C:
		return nil, errHangs
	}
}

// Put queues data to be written, or drops it if the queue is full. It never waits for the
// disk. data must not change afterwards.
func (s Scope) Put(key string, data []byte) {
	c, p := s.c, pending{idOf(s.name, key), data}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || p.blocks() > c.cfg.Bytes || c.queued+p.blocks() > queueBytesMax {
		c.metrics.dropped.Inc()
		return
	}
	c.queued += p.blocks()
	c.queue <- p // has room: each entry counts as at least one block
}

// use returns the valid entry for id, or nil, and marks it as used.
func (c *Cache) use(id id) *entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	el, ok := c.entries[id]
	if !ok || el.Value.(*entry).invalid {
		return nil
	}
	c.order.MoveToFront(el)
	return el.Value.(*entry)
}

// invalidate takes an entry out of use and makes it the next to be evicted. It reports
// whether the entry was valid: a read that lost a race with eviction has found no fault.
func (c *Cache) invalidate(e *entry) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e.invalid {
		return false
	}
	e.invalid = true
	c.order.MoveToBack(c.entries[e.id])
	return true
}

func (c *Cache) add(e *entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries[e.id] = c.order.PushFront(e)
	c.bytes += inBlocks(e.size)
}

func (c *Cache) warn(l *telemetry.LogLimiter, msg string, args ...any) {
	if skipped, ok := l.Allow(); ok {
		c.cfg.Logger.Warn(msg, append(args, "skipped", skipped)...)
	}
}
