package raftstore

import (
	"fmt"

	"github.com/hashicorp/raft"
)

// FailStop passes Raft's writes on until one fails. After that the store must be neither
// written nor trusted, because a failed fsync cannot be retried. The member stops, and until
// Raft is shut down FailStop keeps it from doing harm:
//
//   - a write to the log fails at once with the first error;
//   - a write to the stable store, on whose error Raft would panic, blocks
//     until the member is closing, and then reports success. That is safe: the
//     transport is closed first, so no vote leaves this node, and the log
//     accepts no entry.
type FailStop struct {
	raft.LogStore
	raft.StableStore
	disk    func(write func() error) error
	begin   func() (end func())
	fail    func(error)
	closing <-chan struct{}

	// lock is held during a write. It is a channel because a goroutine that waits for a mutex
	// stops the fake clock of testing/synctest, and a simulated slow disk would then never
	// finish.
	lock  chan struct{}
	first error // the first write error; guarded by lock
}

// NewFailStop wraps the log and the stable store of s. Each write runs inside
// disk, between a call of begin and a call of the function that begin returns.
// fail receives the first error. closing is closed when the member closes.
func NewFailStop(s *Stores, disk func(write func() error) error, begin func() (end func()), fail func(error), closing <-chan struct{}) *FailStop {
	return &FailStop{
		LogStore: s.Logs, StableStore: s.Stable, disk: disk, begin: begin, fail: fail, closing: closing,
		lock: make(chan struct{}, 1),
	}
}

func (w *FailStop) write(what string, f func() error) error {
	w.lock <- struct{}{}
	defer func() { <-w.lock }()
	if w.first != nil {
		return w.first
	}
	defer w.begin()()
	if err := Guard(func() error { return w.disk(f) }); err != nil {
		w.first = fmt.Errorf("%s: %w", what, err)
		w.fail(w.first)
	}
	return w.first
}

func (w *FailStop) set(f func() error) error {
	if err := w.write("write raft's stable store", f); err != nil {
		<-w.closing
	}
	return nil
}

// StoreLog implements raft.LogStore.
func (w *FailStop) StoreLog(l *raft.Log) error {
	return w.write("write the raft log", func() error { return w.LogStore.StoreLog(l) })
}

// StoreLogs implements raft.LogStore.
func (w *FailStop) StoreLogs(ls []*raft.Log) error {
	return w.write("write the raft log", func() error { return w.LogStore.StoreLogs(ls) })
}

// DeleteRange implements raft.LogStore.
func (w *FailStop) DeleteRange(from, to uint64) error {
	from = max(from, 1) // an empty log's first index is 0, and Raft's in-memory store would underflow
	return w.write("cut the raft log", func() error { return w.LogStore.DeleteRange(from, to) })
}

// Set implements raft.StableStore.
func (w *FailStop) Set(key, val []byte) error {
	return w.set(func() error { return w.StableStore.Set(key, val) })
}

// SetUint64 implements raft.StableStore.
func (w *FailStop) SetUint64(key []byte, val uint64) error {
	return w.set(func() error { return w.StableStore.SetUint64(key, val) })
}
