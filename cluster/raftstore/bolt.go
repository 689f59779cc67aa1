package raftstore

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
)

// BoltStore keeps the Raft log and the stable store in one bbolt file, without checksums. An
// entry is stored in MessagePack, under its index in big-endian order.
type BoltStore struct {
	db *bbolt.DB
}

var (
	entriesBucket = []byte("logs")
	valuesBucket  = []byte("conf")
)

// errNotFound has the text by which Raft recognizes a missing key.
var errNotFound = errors.New("not found")

// OpenBolt opens a bbolt file, and adds the two buckets if it lacks them.
func OpenBolt(name string, noSync bool) (*BoltStore, error) {
	db, err := bbolt.Open(name, 0o600, &bbolt.Options{
		Timeout:      boltLockTimeout,
		FreelistType: bbolt.FreelistMapType,
		NoSync:       noSync,
	})
	if err != nil {
		return nil, err
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		if _, err := tx.CreateBucketIfNotExists(entriesBucket); err != nil {
			return err
		}
		_, err := tx.CreateBucketIfNotExists(valuesBucket)
		return err
	})
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return &BoltStore{db}, nil
}

// Close closes the file, and unlocks it.
func (s *BoltStore) Close() error { return s.db.Close() }

func entryKey(index uint64) []byte { return binary.BigEndian.AppendUint64(nil, index) }

// FirstIndex implements raft.LogStore.
func (s *BoltStore) FirstIndex() (uint64, error) { return s.indexAt((*bbolt.Cursor).First) }

// LastIndex implements raft.LogStore.
func (s *BoltStore) LastIndex() (uint64, error) { return s.indexAt((*bbolt.Cursor).Last) }

// indexAt returns the index of the entry that seek finds, or 0 if the log is empty.
func (s *BoltStore) indexAt(seek func(*bbolt.Cursor) (key, value []byte)) (index uint64, err error) {
	err = s.db.View(func(tx *bbolt.Tx) error {
		if key, _ := seek(tx.Bucket(entriesBucket).Cursor()); key != nil {
			index = binary.BigEndian.Uint64(key)
		}
		return nil
	})
	return index, err
}

// GetLog implements raft.LogStore.
func (s *BoltStore) GetLog(index uint64, l *raft.Log) error {
	stored, err := s.read(entriesBucket, entryKey(index), raft.ErrLogNotFound)
	if err != nil {
		return err
	}
	return codec.NewDecoderBytes(stored, new(codec.MsgpackHandle)).Decode(l)
}

// StoreLog implements raft.LogStore.
func (s *BoltStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (s *BoltStore) StoreLogs(ls []*raft.Log) error {
	var format codec.MsgpackHandle
	format.TimeNotBuiltin = true // the stored format has times as time.Time marshals them
	return s.db.Update(func(tx *bbolt.Tx) error {
		entries := tx.Bucket(entriesBucket)
		for _, l := range ls {
			var stored []byte
			if err := codec.NewEncoderBytes(&stored, &format).Encode(l); err != nil {
				return err
			}
			if err := entries.Put(entryKey(l.Index), stored); err != nil {
				return err
			}
		}
		return nil
	})
}

// DeleteRange implements raft.LogStore. The range includes both ends.
func (s *BoltStore) DeleteRange(from, to uint64) error {
	return s.db.Update(func(tx *bbolt.Tx) error {
		c := tx.Bucket(entriesBucket).Cursor()
		key, _ := c.Seek(entryKey(from))
		for key != nil {
			index := binary.BigEndian.Uint64(key)
			if index > to {
				break
			}
			if err := c.Delete(); err != nil {
				return err
			}
			key, _ = c.Seek(entryKey(index)) // after a deletion, Next can skip a key
		}
		return nil
	})
}

// Get returns a value of the stable store.
func (s *BoltStore) Get(key []byte) ([]byte, error) { return s.read(valuesBucket, key, errNotFound) }

// Set stores a value of the stable store.
func (s *BoltStore) Set(key, val []byte) error {
	return s.db.Update(func(tx *bbolt.Tx) error { return tx.Bucket(valuesBucket).Put(key, val) })
}

// read returns a copy of a value, because bbolt's bytes are valid only in their transaction.
func (s *BoltStore) read(bucket, key []byte, ifMissing error) (value []byte, err error) {
	err = s.db.View(func(tx *bbolt.Tx) error {
		value = bytes.Clone(tx.Bucket(bucket).Get(key))
		if value == nil {
			return ifMissing
		}
		return nil
	})
	return value, err
}
