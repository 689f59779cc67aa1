// Package recoveries counts the journal chains that were sealed while entries were not uploaded.
// It watches what is created in the bucket, because collection may delete the evidence later.
package recoveries

import (
	"bytes"
	"context"
	"sync"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fragment"
)

// Store is a store that notes the fragments which sealers create. Safe for concurrent use.
type Store struct {
	blobstore.Raw

	mu       sync.Mutex
	writers  map[fragment.Epoch]fragment.Opening // of journal chains
	journals map[fragment.Epoch]bool
	memory   map[fragment.Epoch]bool
}

// Watch wraps a store that has no chains yet.
func Watch(raw blobstore.Raw) *Store {
	return &Store{
		Raw: raw, writers: make(map[fragment.Epoch]fragment.Opening),
		journals: make(map[fragment.Epoch]bool), memory: make(map[fragment.Epoch]bool),
	}
}

// Create implements blobstore.Raw.
func (s *Store) Create(ctx context.Context, key string, parts [][]byte) error {
	if err := s.Raw.Create(ctx, key, parts); err != nil {
		return err
	}
	if epoch, n, err := fragment.ParseChainKey(key); err == nil {
		return s.note(epoch, n, parts)
	}
	return nil
}

func (s *Store) note(epoch fragment.Epoch, n uint64, parts [][]byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	writer, journaled := s.writers[epoch]
	if n > 0 && !journaled {
		return nil
	}
	o, err := fragment.Decode(bytes.Join(parts, nil))
	if err != nil {
		return err
	}
	switch d := o.Directory; {
	case d.Opening != nil && d.Opening.Type == fragment.OpeningJournal:
		s.writers[epoch] = *d.Opening
	case d.Recovered == nil || len(d.Slices) == 0:
	case d.Recovered.Node == writer.Node && d.Recovered.Boot == writer.Boot:
		s.memory[epoch] = true
	default:
		s.journals[epoch] = true
	}
	return nil
}

// Chains returns how many chains got entries from their journals at a seal, and how many from
// the memory of a writer that sealed its own chain.
func (s *Store) Chains() (fromJournals, fromMemory int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.journals), len(s.memory)
}
