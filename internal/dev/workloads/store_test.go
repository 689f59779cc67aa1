package workloads

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"iter"
	"strings"
	"sync"

	"github.com/google/btree"

	"github.com/wpd-io/wpd/blobstore/storecall"
)

// memory is a store in memory. Unlike blobtest.Mem, it knows its size, and a listing costs only the keys that its
// caller takes. That matters with hundreds of thousands of objects.
type memory struct {
	mu      sync.Mutex
	objects *btree.BTreeG[object]
	bytes   int64 // of the bodies
	heap    int64 // that the objects occupy, approximately
}

type object struct {
	key  string
	body []byte
}

func (o object) heapBytes() int64 {
	const treeItem = 80 // in a node that is half full
	return int64(len(o.key) + cap(o.body) + treeItem)
}

func newMemory() *memory {
	return &memory{objects: btree.NewG(32, func(a, b object) bool { return a.key < b.key })}
}

func (m *memory) Create(_ context.Context, key string, parts [][]byte) error {
	size := 0
	for _, part := range parts {
		size += len(part)
	}
	// Unlike make, append shows the allocation's real size as the capacity.
	o := object{key: key, body: append([]byte(nil), make([]byte, size)...)[:0]}
	for _, part := range parts {
		o.body = append(o.body, part...)
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	if m.objects.Has(o) {
		return fmt.Errorf("create %s: %w", key, fs.ErrExist)
	}
	m.objects.ReplaceOrInsert(o)
	m.bytes += int64(size)
	m.heap += o.heapBytes()
	return nil
}

func (m *memory) ReadRange(_ context.Context, key string, offset, length int64) ([]byte, int64, error) {
	m.mu.Lock()
	o, found := m.objects.Get(object{key: key})
	m.mu.Unlock()
	if !found {
		return nil, 0, fmt.Errorf("read %s: %w", key, fs.ErrNotExist)
	}
	size := int64(len(o.body))
	from := min(offset, size)
	to := from + min(length, size-from)
	return bytes.Clone(o.body[from:to]), size, nil
}

func (m *memory) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for page := m.page(prefix, after); len(page) > 0; page = m.page(prefix, page[len(page)-1].key) {
			for _, o := range page {
				storecall.TellSize(ctx, o.key, int64(len(o.body)))
				if !yield(o.key, nil) {
					return
				}
			}
		}
	}
}

// page returns the next few objects of a listing.
func (m *memory) page(prefix, after string) (page []object) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.objects.AscendGreaterOrEqual(object{key: max(prefix, after+"\x00")}, func(o object) bool {
		if !strings.HasPrefix(o.key, prefix) {
			return false
		}
		page = append(page, o)
		return len(page) < 100
	})
	return page
}

func (m *memory) Delete(_ context.Context, key string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if o, found := m.objects.Delete(object{key: key}); found { // S3 reports no missing object either
		m.bytes -= int64(len(o.body))
		m.heap -= o.heapBytes()
	}
	return nil
}

func (m *memory) Close() error { return nil }

func (m *memory) size() (objects int, bytes, heap int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.objects.Len(), m.bytes, m.heap
}

// all returns the objects in the order of their keys.
func (m *memory) all() (all []object) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.objects.Ascend(func(o object) bool {
		all = append(all, o)
		return true
	})
	return all
}

// sizeOf returns 0 for a missing object.
func (m *memory) sizeOf(key string) int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	o, _ := m.objects.Get(object{key: key})
	return int64(len(o.body))
}
