// Package kvstore is an example: a key-value store whose only state is a log. Any number of
// processes can open the same store, and all operations are linearizable.
//
// The log is compacted by key, so its size and the time to open it follow the number of keys.
package kvstore

import (
	"context"
	"errors"
	"io"
	"sync"

	"github.com/wpd-io/wpd"
)

// Config is the configuration for a store's log.
var Config = wpd.LogConfig{Compaction: wpd.Compaction{Enabled: true}}

// Store is a map that is rebuilt from its log. Safe for concurrent use.
type Store struct {
	log    *wpd.Log
	writer *wpd.Writer

	mu     sync.Mutex
	values map[string]string
	next   wpd.LSN // values has all entries before it
	// tombstonesFrom lets a first pass go on after an error, although old tombstones have expired.
	tombstonesFrom wpd.LSN
}

// Open opens the store in a log that was created with Config.
func Open(ctx context.Context, log *wpd.Log) (*Store, error) {
	writer, err := log.Writer(ctx)
	if err != nil {
		return nil, err
	}
	return &Store{log: log, writer: writer, values: map[string]string{}, next: 1}, nil
}

// Close closes the store.
func (s *Store) Close() error { return s.writer.Close() }

// Get returns a key's value, or "" if it has none.
func (s *Store) Get(ctx context.Context, key string) (string, error) {
	value, _, err := s.read(ctx, key)
	return value, err
}

// Update replaces a key's value by what change makes of it. The append is conditional, so
// change runs again if another update came in between.
func (s *Store) Update(ctx context.Context, key string, change func(old string) string) error {
	for {
		old, tail, err := s.read(ctx, key)
		if err != nil {
			return err
		}
		entry := wpd.Keyed([]byte(key), []byte(change(old)))
		_, err = s.writer.AppendBatch(ctx, []wpd.Entry{entry}, wpd.IfTail(tail))
		if _, overtaken := errors.AsType[*wpd.TailError](err); !overtaken {
			return err
		}
	}
}

// Delete removes a key.
func (s *Store) Delete(ctx context.Context, key string) error {
	_, err := s.writer.AppendBatch(ctx, []wpd.Entry{wpd.Tombstone([]byte(key))})
	return err
}

// read applies all acknowledged entries, and returns a value and the tail that it is valid at.
func (s *Store) read(ctx context.Context, key string) (string, wpd.LSN, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		err := s.catchUp(ctx)
		if err == nil {
			return s.values[key], s.next, nil
		}
		if _, missed := errors.AsType[*wpd.MissedDeletionsError](err); !missed {
			return "", 0, err
		}
		// The log has dropped a tombstone that this store has not seen.
		clear(s.values)
		s.next = 1
	}
}

func (s *Store) catchUp(ctx context.Context) error {
	reader, err := s.log.Reader(ctx, wpd.Resume(s.next, s.tombstonesFrom), wpd.Linearizable())
	if err != nil {
		return err
	}
	defer reader.Close()
	for {
		entry, err := reader.Next(ctx)
		if errors.Is(err, io.EOF) {
			s.next = reader.Position() // a transaction's marker may follow the last entry
			return nil
		}
		if err != nil {
			return err
		}
		s.apply(entry)
		s.next = reader.Position()
		s.tombstonesFrom = reader.TombstonesFrom()
	}
}

func (s *Store) apply(entry wpd.Entry) {
	key, hasKey := entry.Key()
	switch {
	case entry.IsTombstone():
		delete(s.values, string(key))
	case hasKey:
		s.values[string(key)] = string(entry.Data)
	case len(entry.Headers) > 0 && entry.Headers[0].Key == "key": // as earlier versions wrote it
		s.values[string(entry.Headers[0].Value)] = string(entry.Data)
	}
}
