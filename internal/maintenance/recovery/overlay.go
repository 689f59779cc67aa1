package recovery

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

	"github.com/wpd-io/wpd/segment"
)

// overlay is a store that keeps its creates in memory, above one that it only reads.
type overlay struct {
	below segment.Store

	mu      sync.Mutex
	objects map[string][]byte
}

func newOverlay(below segment.Store) *overlay {
	return &overlay{below: below, objects: make(map[string][]byte)}
}

// Create implements segment.Store.
func (o *overlay) Create(ctx context.Context, key string, parts ...[]byte) error {
	data := slices.Concat(parts...)
	there, _, err := o.below.ReadRange(ctx, key, 0, int64(len(data))+1)
	if errors.Is(err, fs.ErrNotExist) {
		there = o.putIfAbsent(key, data)
	} else if err != nil {
		return err
	}
	if !bytes.Equal(there, data) {
		return fmt.Errorf("create %s: %w", key, fs.ErrExist)
	}
	return nil
}

// putIfAbsent returns what the key has afterwards.
func (o *overlay) putIfAbsent(key string, data []byte) []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	if _, taken := o.objects[key]; !taken {
		o.objects[key] = data
	}
	return o.objects[key]
}

// ReadRange implements segment.Store.
func (o *overlay) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	o.mu.Lock()
	data, ok := o.objects[key]
	o.mu.Unlock()
	if !ok {
		return o.below.ReadRange(ctx, key, offset, length)
	}
	size := int64(len(data))
	rest := data[min(offset, size):]
	return slices.Clone(rest[:min(length, int64(len(rest)))]), size, nil
}

// List implements segment.Store.
func (o *overlay) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		own := o.keys(prefix, after)
		for key, err := range o.below.List(ctx, prefix, after) {
			for ; err == nil && len(own) > 0 && own[0] <= key; own = own[1:] {
				if own[0] != key && !yield(own[0], nil) {
					return
				}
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

func (o *overlay) keys(prefix, after string) (all []string) {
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
