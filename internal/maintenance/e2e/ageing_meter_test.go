package e2e

import (
	"context"
	"iter"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
)

// pageKeys is how many keys one request of a listing returns. Nodes reach their bucket through a network that asks for 100.
const pageKeys = 1000

// cost is what an operation asks of the buckets, apart from the metadata.
type cost struct{ requests, bytes int }

// meter adds up the costs of several buckets.
type meter struct {
	mu    sync.Mutex
	total cost
}

func (m *meter) add(key string, requests, bytes int) {
	// Checkpoints are the metadata. Nodes look for a later incarnation by the clock, whatever they do.
	for _, prefix := range []string{"checkpoint", "interim/", "incarnations/", "backup/summary"} {
		if strings.HasPrefix(key, prefix) {
			return
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.total.requests += requests
	m.total.bytes += bytes
}

func (m *meter) read() cost {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.total
}

func (m *meter) during(f func()) cost {
	before := m.read()
	f()
	after := m.read()
	return cost{after.requests - before.requests, after.bytes - before.bytes}
}

// metered is a bucket in memory that tells a meter of its requests.
type metered struct {
	*blobtest.Mem
	meter *meter

	mu     sync.Mutex
	sorted []string // the keys. Mem looks at all of them for each listing, which would take most of the test's time.
}

func newMetered(m *meter) *metered { return &metered{Mem: blobtest.NewMem(), meter: m} }

func (s *metered) Create(ctx context.Context, key string, parts [][]byte) error {
	size := 0
	for _, p := range parts {
		size += len(p)
	}
	s.meter.add(key, 1, size)
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.Mem.Create(ctx, key, parts)
	if i, found := slices.BinarySearch(s.sorted, key); err == nil && !found {
		s.sorted = slices.Insert(s.sorted, i, key)
	}
	return err
}

func (s *metered) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	data, size, err := s.Mem.ReadRange(ctx, key, offset, length)
	if !s.isLatestBoot(key) {
		s.meter.add(key, 1, len(data))
	}
	return data, size, err
}

// isLatestBoot reports whether key is the record of a node's latest boot. A node reads that if a peer connects
// before the metadata know its boot, so the number of these reads depends on a race, and not on the cluster's age.
func (s *metered) isLatestBoot(key string) bool {
	return strings.HasPrefix(key, fragment.NodesPrefix()) && len(s.page(path.Dir(key)+"/", key)) == 0
}

func (s *metered) Delete(ctx context.Context, key string) error {
	s.meter.add(key, 1, 0)
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.Mem.Delete(ctx, key)
	if i, found := slices.BinarySearch(s.sorted, key); err == nil && found {
		s.sorted = slices.Delete(s.sorted, i, i+1)
	}
	return err
}

// page returns the first keys below a prefix that follow after.
func (s *metered) page(prefix, after string) (keys []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, _ := slices.BinarySearch(s.sorted, max(prefix, after+"\x00"))
	for ; i < len(s.sorted) && len(keys) < pageKeys && strings.HasPrefix(s.sorted[i], prefix); i++ {
		keys = append(keys, s.sorted[i])
	}
	return keys
}

func (s *metered) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for last := after; ; {
			if ctx.Err() != nil {
				yield("", context.Cause(ctx))
				return
			}
			s.meter.add(prefix, 1, 0)
			keys := s.page(prefix, last)
			for _, key := range keys {
				if !yield(key, nil) {
					return
				}
			}
			if len(keys) < pageKeys {
				return
			}
			last = keys[len(keys)-1]
		}
	}
}

// size returns the number and the bytes of the objects below a prefix.
func (s *metered) size(prefix string) (objects, bytes int) {
	for _, key := range s.Keys(prefix) {
		body, _ := s.Object(key)
		objects++
		bytes += len(body)
	}
	return objects, bytes
}
