package keys

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"
)

// Memory is a Store for tests. Several nodes may share one. The zero value is ready for use.
type Memory struct {
	mu      sync.RWMutex
	keys    map[ID]*Key // nil for an erased key
	failure error
}

// Fail drops all keys from the cache, and makes every call return err until Fail(nil).
func (m *Memory) Fail(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.failure = err
	for id, k := range m.keys {
		if k != nil {
			k.Drop()
			m.keys[id] = NewKey(id, *k.secret)
		}
	}
}

func (m *Memory) setLocked(id ID, k *Key) {
	if m.keys == nil {
		m.keys = make(map[ID]*Key)
	}
	if old := m.keys[id]; old != nil {
		old.Drop()
	}
	m.keys[id] = k
}

// Create implements Store.
func (m *Memory) Create(context.Context, string) (ID, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.failure != nil {
		return ID{}, m.failure
	}
	var secret [Size]byte
	rand.Read(secret[:])
	id := NewID()
	m.setLocked(id, NewKey(id, secret))
	return id, nil
}

// Cached implements Store.
func (m *Memory) Cached(id ID) *Key {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.failure != nil {
		return nil
	}
	return m.keys[id]
}

// Key implements Store.
func (m *Memory) Key(_ context.Context, id ID) (*Key, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	switch k, known := m.keys[id]; {
	case m.failure != nil:
		return nil, m.failure
	case !known:
		return nil, fmt.Errorf("key %s: %w", id, ErrMissing)
	case k == nil:
		return nil, fmt.Errorf("key %s: %w", id, ErrErased)
	default:
		return k, nil
	}
}

// Destroy implements Store.
func (m *Memory) Destroy(_ context.Context, id ID) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.failure != nil {
		return m.failure
	}
	m.setLocked(id, nil)
	return nil
}
