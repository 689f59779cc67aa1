package blobtest

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"iter"
	"strings"
	"sync"

	"github.com/google/btree"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/filebucket"
	"github.com/wpd-io/wpd/blobstore/storecall"
)

// Mem is a store in memory. Close does nothing, so that a test can close what
// is on it and open it again. Use [NewMem].
type Mem struct {
	mu      sync.RWMutex
	objects map[string][]byte     // contents are never changed in place
	keys    *btree.BTreeG[string] // of objects, so that a listing costs only what it returns
}

var _ blobstore.Raw = (*Mem)(nil)

// NewMem makes an empty store.
func NewMem() *Mem {
	const degree = 32
	return &Mem{objects: make(map[string][]byte), keys: btree.NewOrderedG[string](degree)}
}

// set stores an object. The caller holds mu.
func (m *Mem) set(key string, body []byte) {
	m.objects[key] = body
	m.keys.ReplaceOrInsert(key)
}

// remove drops an object, and reports whether there was one. The caller holds mu.
func (m *Mem) remove(key string) bool {
	delete(m.objects, key)
	_, existed := m.keys.Delete(key)
	return existed
}

// Create implements [blobstore.Raw].
func (m *Mem) Create(ctx context.Context, key string, parts [][]byte) error {
	if err := filebucket.CheckKey(key); err != nil {
		return err
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	body := bytes.Join(parts, nil)
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, ok := m.objects[key]; ok {
		return fmt.Errorf("create %s: %w", key, fs.ErrExist)
	}
	m.set(key, body)
	return nil
}

// ReadRange implements [blobstore.Raw].
func (m *Mem) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	if ctx.Err() != nil {
		return nil, 0, context.Cause(ctx)
	}
	if offset < 0 || length < 0 {
		return nil, 0, fmt.Errorf("read %s: negative range", key)
	}
	m.mu.RLock()
	body, ok := m.objects[key]
	m.mu.RUnlock()
	if !ok {
		return nil, 0, fmt.Errorf("read %s: %w", key, fs.ErrNotExist)
	}
	size := int64(len(body))
	from := min(offset, size)
	return bytes.Clone(body[from : from+min(length, size-from)]), size, nil
}

// List implements [blobstore.Raw].
func (m *Mem) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for _, key := range m.Keys(prefix) {
			if ctx.Err() != nil {
				yield("", context.Cause(ctx))
				return
			}
			if storecall.SizesOf(ctx) != nil {
				body, _ := m.Object(key)
				storecall.TellSize(ctx, key, int64(len(body)))
			}
			if key > after && !yield(key, nil) {
				return
			}
		}
	}
}

// Delete implements [blobstore.Raw].
func (m *Mem) Delete(ctx context.Context, key string) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.remove(key) {
		return fmt.Errorf("delete %s: %w", key, fs.ErrNotExist)
	}
	return nil
}

// Close does nothing.
func (m *Mem) Close() error { return nil }

// Keys returns the keys with a prefix, in order.
func (m *Mem) Keys(prefix string) []string {
	m.mu.RLock()
	defer m.mu.RUnlock()
	var keys []string
	m.keys.AscendGreaterOrEqual(prefix, func(key string) bool {
		if !strings.HasPrefix(key, prefix) {
			return false
		}
		keys = append(keys, key)
		return true
	})
	return keys
}

// Object returns a copy of an object, and whether there is one.
func (m *Mem) Object(key string) ([]byte, bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	body, ok := m.objects[key]
	return bytes.Clone(body), ok
}

// Put stores an object unconditionally. It simulates a store that changes bytes.
func (m *Mem) Put(key string, body []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.set(key, bytes.Clone(body))
}

// Lose drops an object as a faulty store would, and reports whether there was one.
func (m *Mem) Lose(key string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.remove(key)
}

// Clone returns an independent copy of the store, so that a test can continue from this state in two ways.
func (m *Mem) Clone() *Mem {
	m.mu.RLock()
	defer m.mu.RUnlock()
	c := NewMem()
	for key, body := range m.objects {
		c.set(key, body)
	}
	return c
}
