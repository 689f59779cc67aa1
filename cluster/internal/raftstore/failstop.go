package raftstore

import (
	"fmt"

	"github.com/hashicorp/raft"
)

// FailStop passes raft's writes on until one fails. From then on the
// store may be neither written nor believed (a failed fsync can't be
// repeated), so the member stops, and what raft does until it is shut down
// must not harm:
//
//   - a write to the log fails at once with the first error;
//   - a write to the stable store, upon whose error raft would panic, blocks
//     until the member is closing. Then it pretends, which can't matter any
//     more: the transport is closed before, so that no vote leaves this node,
//     and nothing gets into the log.
type FailStop struct {
	raft.LogStore
	raft.StableStore
	disk    func(write func() error) error
	begin   func() (end func())
	fail    func(error)
	closing <-chan struct{}

	// turn holds one while a write is under way. It is no mutex, because a bubble's
	// time stands still for who waits for one, and so would a slow disk in it.
	turn  chan struct{}
	first error // belongs to who has the turn
}

// NewFailStop wraps the log and the stable store of s. Each write runs inside
// disk, between a call of begin and a call of the function that begin returns.
// fail receives the first error. closing is closed when the member closes.
func NewFailStop(s *Stores, disk func(write func() error) error, begin func() (end func()), fail func(error), closing <-chan struct{}) *FailStop {
	return &FailStop{
		LogStore: s.Logs, StableStore: s.Stable, disk: disk, begin: begin, fail: fail, closing: closing,
		turn: make(chan struct{}, 1),
	}
}

func (w *FailStop) write(what string, f func() error) error {
	w.turn <- struct{}{}
	defer func() { <-w.turn }()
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
	from = max(from, 1) // an empty log begins at 0, and raft's store in memory would end at 0 - 1 then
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
