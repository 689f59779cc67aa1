package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// CheckedStore adds a checksum to each Raft log entry and each value of the stable store.
// bbolt has no checksums for values, and Raft trusts what it reads. One flipped bit could
// change an entry's type, so that a command is skipped, or the term of a vote.
//
// An entry's checksum is prepended to its Extensions, which Raft provides for such layers, and
// is removed again on reading. A value's checksum is appended to the value.
//
// An entry or value without a checksum is returned as it is. A single fault cannot remove an
// entry's checksum. A damaged value is returned with its checksum still attached, so it fails
// to parse.
type CheckedStore struct {
	*BoltStore
	writeFailed *atomic.Bool // set once a write has failed
}

const sumBytes = 4

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errDamaged means that an entry or value does not match its checksum.
var errDamaged = errors.New("damaged: its checksum does not fit")

func noteFailure(writeFailed *atomic.Bool, err error) error {
	if err != nil {
		writeFailed.Store(true)
	}
	return err
}

// entrySum covers every field of an entry that affects Raft or the state machine.
func entrySum(l *raft.Log, extensions []byte) uint32 {
	var head [17]byte
	binary.LittleEndian.PutUint64(head[:], l.Index)
	binary.LittleEndian.PutUint64(head[8:], l.Term)
	head[16] = byte(l.Type)
	sum := crc32.Checksum(head[:], castagnoli)
	return crc32.Update(crc32.Update(sum, castagnoli, l.Data), castagnoli, extensions)
}

// StoreLog implements raft.LogStore.
func (s CheckedStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore. It copies the entries, because other goroutines read
// them concurrently.
func (s CheckedStore) StoreLogs(ls []*raft.Log) error {
	summed := make([]*raft.Log, len(ls))
	for i, l := range ls {
		c := *l
		c.Extensions = append(binary.LittleEndian.AppendUint32(nil, entrySum(l, l.Extensions)), l.Extensions...)
		summed[i] = &c
	}
	return noteFailure(s.writeFailed, s.BoltStore.StoreLogs(summed))
}

// DeleteRange implements raft.LogStore.
func (s CheckedStore) DeleteRange(from, to uint64) error {
	return noteFailure(s.writeFailed, s.BoltStore.DeleteRange(from, to))
}

// GetLog implements raft.LogStore.
func (s CheckedStore) GetLog(index uint64, l *raft.Log) error {
	*l = raft.Log{} // the decoder would keep the old value of a field whose name is damaged
	if err := s.BoltStore.GetLog(index, l); err != nil || len(l.Extensions) == 0 {
		return err
	}
	if len(l.Extensions) < sumBytes || binary.LittleEndian.Uint32(l.Extensions) != entrySum(l, l.Extensions[sumBytes:]) {
		return fmt.Errorf("raft log entry %d: %w", index, errDamaged)
	}
	if l.Extensions = l.Extensions[sumBytes:]; len(l.Extensions) == 0 {
		l.Extensions = nil
	}
	return nil
}

// valueSum covers a value and its key.
func valueSum(key, val []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, val)
}

// Set implements raft.StableStore.
func (s CheckedStore) Set(key, val []byte) error {
	summed := binary.LittleEndian.AppendUint32(val[:len(val):len(val)], valueSum(key, val))
	return noteFailure(s.writeFailed, s.BoltStore.Set(key, summed))
}

// Get implements raft.StableStore.
func (s CheckedStore) Get(key []byte) ([]byte, error) {
	b, err := s.BoltStore.Get(key)
	if n := len(b) - sumBytes; err == nil && n >= 0 && binary.LittleEndian.Uint32(b[n:]) == valueSum(key, b[:n]) {
		return b[:n], nil
	}
	return b, err
}

// SetUint64 implements raft.StableStore.
func (s CheckedStore) SetUint64(key []byte, val uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, val))
}

// GetUint64 implements raft.StableStore.
func (s CheckedStore) GetUint64(key []byte) (uint64, error) {
	b, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	if len(b) != 8 {
		return 0, fmt.Errorf("%s: %w", key, errDamaged)
	}
	return binary.BigEndian.Uint64(b), nil
}
