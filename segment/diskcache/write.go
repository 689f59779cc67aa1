package diskcache

import (
	"errors"
	"fmt"
	"os"
)

// pending is an entry that waits to be written.
type pending struct {
	id   id
	data []byte
}

func (p pending) size() int64   { return headerLen + int64(len(p.data)) }
func (p pending) blocks() int64 { return inBlocks(p.size()) }

var errFull = errors.New("the disk has no space to spare")

// run makes all changes to the directory, until the queue is closed.
func (c *Cache) run() {
	defer close(c.done)
	c.report(c.evictTo(c.cfg.Bytes, c.filesMax)) // an earlier run may have had a higher limit
	for p := range c.queue {
		if !c.abandon.Load() {
			c.report(c.write(p))
		}
		c.mu.Lock()
		c.queued -= p.blocks()
		c.mu.Unlock()
	}
	c.report(c.unlock())
}

func (c *Cache) report(err error) {
	if err != nil {
		c.metrics.writeErrors.Inc()
		c.warn(&c.writeLog, "cannot write to the disk cache; what it lacks is read from the bucket", "dir", c.cfg.Dir, "err", err)
	}
}

// write evicts first, so that the files never exceed the limit.
func (c *Cache) write(p pending) error {
	if c.unusable != nil {
		return c.unusable
	}
	if c.use(p.id) != nil {
		return nil
	}
	if err := c.remove(p.id); err != nil { // an invalid file
		return err
	}
	limit := c.cfg.Bytes
	if c.cfg.Spare != nil {
		held, _ := c.size()
		limit = min(limit, held+min(c.spare(), limit))
	}
	if p.blocks() > limit {
		return errors.Join(errFull, c.evictTo(max(limit, 0), c.filesMax))
	}
	if err := c.evictTo(limit-p.blocks(), c.filesMax-1); err != nil {
		return err
	}
	created := false
	err := c.change(func(dir *os.Root) (err error) {
		created, err = c.disk.writeFile(dir, p)
		return err
	})
	if created {
		c.add(&entry{id: p.id, size: p.size(), invalid: err != nil})
	}
	if err != nil {
		return errors.Join(err, c.remove(p.id))
	}
	c.metrics.writes.Inc()
	return nil
}

// change runs one change to the directory.
func (c *Cache) change(do func(dir *os.Root) error) error {
	defer c.changes.Begin().End()
	return c.inDir(do)
}

// spare is Config.Spare, which asks the disk too.
func (c *Cache) spare() int64 {
	defer c.changes.Begin().End()
	return c.cfg.Spare()
}

func (c *Cache) size() (bytes int64, files int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes, len(c.entries)
}

// evictTo removes the least recently used files until the rest is within both limits.
func (c *Cache) evictTo(bytes int64, files int) error {
	for !c.abandon.Load() {
		c.mu.Lock()
		if c.bytes <= bytes && len(c.entries) <= files {
			c.mu.Unlock()
			return nil
		}
		oldest := c.order.Back().Value.(*entry).id
		c.mu.Unlock()
		if err := c.remove(oldest); err != nil {
			return err
		}
	}
	return errors.New("the cache was closed during an eviction")
}

// remove deletes the file of an entry, if there is such an entry. A file that cannot be
// deleted stays in use and goes to the front, so that the next eviction tries another.
func (c *Cache) remove(id id) error {
	c.mu.Lock()
	el, ok := c.entries[id]
	if !ok {
		c.mu.Unlock()
		return nil
	}
	e := el.Value.(*entry)
	wasInvalid := e.invalid
	e.invalid = true
	c.mu.Unlock()

	err := c.change(func(dir *os.Root) error { return c.disk.removeFile(dir, id.name()) })

	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		e.invalid = wasInvalid
		c.order.MoveToFront(el)
		return fmt.Errorf("evict: %w", err)
	}
	c.order.Remove(el)
	delete(c.entries, id)
	c.bytes -= inBlocks(e.size)
	return nil
}
