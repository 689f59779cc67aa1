package sim

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fsm"
)

const strayFences = "fences in collected keys" // a key of Result.Space

// recordsLeftMax bounds the records that whole cycles leave beside the fences: those that the cycles wrote themselves.
const recordsLeftMax = 20

// records is a bucket that notes what happens to the records of the metadata. The first object at a
// key is the true one.
type records struct {
	*blobtest.Mem

	mu        sync.Mutex           // guards what follows; held while a record is created
	taken     map[string]time.Time // when each key was last created
	fences    []fence              // the true ones; boot n has made the n-th
	strays    map[string]bool
	collected uint64 // the highest index that was deleted
}

type fence struct {
	key   string
	index uint64
	at    time.Time
}

func newRecords(bucket *blobtest.Mem) *records {
	return &records{Mem: bucket, taken: make(map[string]time.Time), strays: make(map[string]bool)}
}

// Create implements blobstore.Raw.
func (r *records) Create(ctx context.Context, key string, parts [][]byte) error {
	id, isRecord := metalog.ParseKey(key)
	if !isRecord {
		return r.Mem.Create(ctx, key, parts)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.Mem.Create(ctx, key, parts); err != nil {
		return err
	}
	switch _, taken := r.taken[key]; {
	case !isFence(key, parts...):
	case taken:
		r.strays[key] = true
	default:
		r.fences = append(r.fences, fence{key, id.Index, time.Now()})
	}
	r.taken[key] = time.Now()
	return nil
}

// Delete implements blobstore.Raw.
func (r *records) Delete(ctx context.Context, key string) error {
	err := r.Mem.Delete(ctx, key)
	if id, isRecord := metalog.ParseKey(key); isRecord && err == nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.collected = max(r.collected, id.Index)
	}
	return err
}

func isFence(key string, parts ...[]byte) bool {
	head, err := metalog.DecodeHead(key, bytes.Join(parts, nil))
	return err == nil && head.Fence
}

// fenceAfter returns the fence that has ended a boot.
func (r *records) fenceAfter(boot uint64) (fence, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if boot >= uint64(len(r.fences)) {
		return fence{}, false
	}
	return r.fences[boot], true
}

// collectedBeyond reports whether a record after that index was deleted.
func (r *records) collectedBeyond(index uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.collected > index
}

// isFreed reports whether a key has had a record, and has none now.
func (r *records) isFreed(key string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, there := r.Object(key)
	_, taken := r.taken[key]
	return taken && !there
}

func (r *records) isStray(key string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.strays[key]
}

func (r *records) strayCount() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.strays)
}

// checkState checks that an instance has applied every true fence up to its index, and no other.
func (r *records) checkState(s *fsm.State) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	boots := uint64(0)
	for _, f := range r.fences {
		if f.index <= s.AppliedIndex() {
			boots++
		}
	}
	if have := metalog.NodeOf(s).Boot; have != boots {
		return fmt.Errorf("its metadata at index %d have boot %d, but %d fences up to there are true", s.AppliedIndex(), have, boots)
	}
	return nil
}

// checkCollected checks that all true fences are left, and little else. A search for strays has begun since some time.
// What a late request has created after that may wait for the next search.
func (r *records) checkCollected(since time.Time) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	left := r.Keys(metalog.Prefix)
	for _, f := range r.fences {
		if !slices.Contains(left, f.key) {
			return fmt.Errorf("the fence %s is gone", f.key)
		}
	}
	left = slices.DeleteFunc(left, func(key string) bool {
		body, _ := r.Object(key)
		return isFence(key, body)
	})
	for _, key := range left {
		if id, _ := metalog.ParseKey(key); id.Index <= r.collected && r.taken[key].Before(since) {
			return fmt.Errorf("whole cycles have deleted records up to index %x, and left the stray %s", r.collected, key)
		}
	}
	if len(left) > recordsLeftMax {
		return fmt.Errorf("whole cycles have left %d records beside the fences: %v", len(left), left)
	}
	return nil
}
