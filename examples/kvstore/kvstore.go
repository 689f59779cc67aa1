// Package kvstore is an example: a key-value store whose only state is a log. Any number of
// processes can open the same store, and all operations are linearizable.
//
// A real store would also write snapshots, and trim the log behind them.
package kvstore

import (
	"context"
	"errors"
	"sync"

	"github.com/wpd-io/wpd"
)

// Store is a map that is rebuilt from its log. Safe for concurrent use.
type Store struct {
	log    *wpd.Log
	writer *wpd.Writer

	mu     sync.Mutex
	values map[string]string
	next   wpd.LSN // values has all entries before it
}

// Open opens the store in a log.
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
		entry := wpd.Entry{Headers: []wpd.Header{{Key: "key", Value: []byte(key)}}, Data: []byte(change(old))}
		_, err = s.writer.AppendBatch(ctx, []wpd.Entry{entry}, wpd.IfTail(tail))
		if _, overtaken := errors.AsType[*wpd.TailError](err); !overtaken {
			return err
		}
	}
}

// read applies all acknowledged entries, and returns a value and the tail that it is valid at.
func (s *Store) read(ctx context.Context, key string) (string, wpd.LSN, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for entry, err := range s.log.Read(ctx, wpd.From(s.next), wpd.Linearizable()) {
		if err != nil {
			return "", 0, err
		}
		for _, h := range entry.Headers {
			if h.Key == "key" {
				s.values[string(h.Value)] = string(entry.Data)
			}
		}
		s.next = entry.LSN + 1
	}
	return s.values[key], s.next, nil
}
