package reindex

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"slices"
	"strings"
	"sync"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment"
)

// Overlay is a Store that keeps its changes in memory, above a store that it only reads.
type Overlay struct {
	below segment.Store

	mu      sync.Mutex
	objects map[string][]byte
	deleted map[string]bool // keys that below no longer answers for
}

// NewOverlay returns an overlay without changes.
func NewOverlay(below segment.Store) *Overlay {
	return &Overlay{below: below, objects: make(map[string][]byte), deleted: make(map[string]bool)}
}

// Create implements segment.Store.
func (o *Overlay) Create(ctx context.Context, key string, parts ...[]byte) error {
	data := slices.Concat(parts...)
	there, _, err := o.ReadRange(ctx, key, 0, int64(len(data))+1)
	if errors.Is(err, fs.ErrNotExist) {
		there = o.PutIfAbsent(key, data)
	} else if err != nil {
		return err
	}
	if !bytes.Equal(there, data) {
		return fmt.Errorf("create %s: %w", key, fs.ErrExist)
	}
	return nil
}

// PutIfAbsent stores an object unless the overlay itself has one under the key. It returns what the key has afterwards.
func (o *Overlay) PutIfAbsent(key string, data []byte) []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	if _, taken := o.objects[key]; !taken {
		o.objects[key] = data
	}
	return o.objects[key]
}

// Delete implements Store.
func (o *Overlay) Delete(_ context.Context, key string) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.objects, key)
	o.deleted[key] = true
	return nil
}

func (o *Overlay) hides(key string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.deleted[key] && o.objects[key] == nil
}

// ReadRange implements segment.Store.
func (o *Overlay) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	o.mu.Lock()
	data, ok := o.objects[key]
	o.mu.Unlock()
	if !ok && o.hides(key) {
		return nil, 0, fmt.Errorf("read %s: %w", key, fs.ErrNotExist)
	}
	if !ok {
		return o.below.ReadRange(ctx, key, offset, length)
	}
	size := int64(len(data))
	rest := data[min(offset, size):]
	return slices.Clone(rest[:min(length, int64(len(rest)))]), size, nil
}

// List implements segment.Store.
func (o *Overlay) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		own := o.keys(prefix, after)
		for key, err := range o.below.List(ctx, prefix, after) {
			for ; err == nil && len(own) > 0 && own[0] <= key; own = own[1:] {
				if own[0] != key && !yield(own[0], nil) {
					return
				}
			}
			if err == nil && o.hides(key) {
				continue
			}
			if !yield(key, err) || err != nil {
				return
			}
		}
		for _, key := range own {
			if !yield(key, nil) {
				return
			}
		}
	}
}

func (o *Overlay) keys(prefix, after string) (all []string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for key := range o.objects {
		if strings.HasPrefix(key, prefix) && key > after {
			all = append(all, key)
		}
	}
	slices.Sort(all)
	return all
}

// Shortened returns a store in which the objects of some chains cannot be read from a number on. A seal in an overlay
// fences no writer, so the sealer of an open chain might otherwise never catch up with it.
func Shortened(store segment.Store, ends map[fragment.Epoch]uint64) segment.Store {
	return shortChains{store, ends}
}

type shortChains struct {
	segment.Store
	ends map[fragment.Epoch]uint64
}

func (s shortChains) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	if e, n, err := fragment.ParseChainKey(key); err == nil && s.ends[e] != 0 && n >= s.ends[e] {
		return nil, 0, fmt.Errorf("read %s: %w", key, fs.ErrNotExist)
	}
	return s.Store.ReadRange(ctx, key, offset, length)
}
