package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"sync/atomic"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// CheckedStore puts a checksum on each entry of the raft log and on each value of
// the stable store. bbolt has none of its own on what it holds, and raft believes what
// it reads: a bit can make another type of an entry, so that a command is passed over,
// or another term of a vote.
//
// An entry's is in front of its Extensions, which are there for layers like this
// one; they never leave this store. A value's stands behind it.
//
// What another program wrote without a checksum is handed out as it is: a single
// fault can't make that of an entry with one. A value that is damaged keeps its
// checksum, which makes it no value of ours or raft's.
type CheckedStore struct {
	*raftboltdb.BoltStore
	unsure *atomic.Bool // set if something could not be written
}

const sumBytes = 4

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errDamaged says that something in raft's store does not fit its checksum.
var errDamaged = errors.New("damaged: its checksum does not fit")

func noteFailure(unsure *atomic.Bool, err error) error {
	if err != nil {
		unsure.Store(true)
	}
	return err
}

// entrySum covers all that counts of an entry.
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

// StoreLogs implements raft.LogStore. Others read the entries meanwhile, so that
// they must not be changed.
func (s CheckedStore) StoreLogs(ls []*raft.Log) error {
	summed := make([]*raft.Log, len(ls))
	for i, l := range ls {
		c := *l
		c.Extensions = append(binary.LittleEndian.AppendUint32(nil, entrySum(l, l.Extensions)), l.Extensions...)
		summed[i] = &c
	}
	return noteFailure(s.unsure, s.BoltStore.StoreLogs(summed))
}

// DeleteRange implements raft.LogStore.
func (s CheckedStore) DeleteRange(from, to uint64) error {
	return noteFailure(s.unsure, s.BoltStore.DeleteRange(from, to))
}

// GetLog implements raft.LogStore.
func (s CheckedStore) GetLog(index uint64, l *raft.Log) error {
	*l = raft.Log{} // a field whose name is damaged would stay as it was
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

// valueSum covers a value and where it belongs.
func valueSum(key, val []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, val)
}

// Set implements raft.StableStore.
func (s CheckedStore) Set(key, val []byte) error {
	summed := binary.LittleEndian.AppendUint32(val[:len(val):len(val)], valueSum(key, val))
	return noteFailure(s.unsure, s.BoltStore.Set(key, summed))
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
