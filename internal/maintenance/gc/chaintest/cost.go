package chaintest

import (
	"context"
	"iter"
	"strings"
	"sync/atomic"

	"github.com/wpd-io/wpd/blobstore"
)

// Meter counts what passes between a store and its users, apart from checkpoints. Each listed key counts with its length.
type Meter struct {
	blobstore.Raw
	requests, bytes atomic.Int64
}

// Cost is what a Meter has counted.
type Cost struct{ Requests, Bytes int64 }

// During returns the cost of f.
func (m *Meter) During(f func()) Cost {
	requests, bytes := m.requests.Load(), m.bytes.Load()
	f()
	return Cost{m.requests.Load() - requests, m.bytes.Load() - bytes}
}

func (m *Meter) add(key string, requests, bytes int) {
	if !strings.HasPrefix(key, "checkpoint") {
		m.requests.Add(int64(requests))
		m.bytes.Add(int64(bytes))
	}
}

// Create implements blobstore.Raw.
func (m *Meter) Create(ctx context.Context, key string, parts [][]byte) error {
	m.add(key, 1, 0)
	for _, p := range parts {
		m.add(key, 0, len(p))
	}
	return m.Raw.Create(ctx, key, parts)
}

// ReadRange implements blobstore.Raw.
func (m *Meter) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	data, size, err := m.Raw.ReadRange(ctx, key, offset, length)
	m.add(key, 1, len(data))
	return data, size, err
}

// List implements blobstore.Raw.
func (m *Meter) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		m.add(prefix, 1, 0)
		for key, err := range m.Raw.List(ctx, prefix, after) {
			m.add(key, 0, len(key))
			if !yield(key, err) {
				return
			}
		}
	}
}
