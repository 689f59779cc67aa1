package testcluster

import (
	"math"
	"sync"
)

// Disk is that of a node's data directory, in all lives of the node, as far as
// it can go wrong: it fills up, and a write of the metadata may be late, fail, or
// be disconnected by the end of the node. Safe for concurrent use.
type Disk struct {
	mu    sync.Mutex // guards what follows
	free  uint64
	looks int
	next  func(write func() error) error // does the next write; nil: as it is
}

func newDisk() *Disk { return &Disk{free: math.MaxUint64} }

// SetFree sets how many bytes are free on the disk, as far as the node is told.
func (d *Disk) SetFree(bytes uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.free, d.looks = bytes, 0
}

// Looks is how often the node has seen what SetFree has set.
func (d *Disk) Looks() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.looks
}

func (d *Disk) freeSpace(string) (uint64, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.looks++
	return d.free, nil
}

// Next has f do the next write of the metadata, by calling write, or not. What f
// returns is what the node is told. nil takes that back.
func (d *Disk) Next(f func(write func() error) error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.next = f
}

// write does a write in one life of a node. None lands once that is over.
func (d *Disk) write(l *life, write func() error) error {
	if l.dead.Err() != nil {
		return ErrCut
	}
	d.mu.Lock()
	next := d.next
	d.next = nil
	d.mu.Unlock()
	if next != nil {
		return next(write)
	}
	return write()
}
