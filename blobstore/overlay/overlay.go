// Package overlay shows an object store with changes that are kept in memory. It never writes to that store.
package overlay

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
)

// Reader is the part of segment.Store and blobstore.Raw that reads.
type Reader interface {
	ReadRange(ctx context.Context, key string, offset, length int64) (data []byte, size int64, err error)
	List(ctx context.Context, prefix, after string) iter.Seq2[string, error]
}

// Options hide some changes. With the zero value, a Store behaves as the store below would after them.
type Options struct {
	// KeepBelow makes Delete remove only the overlay's own objects.
	KeepBelow bool
	// ListOnlyBelow makes List leave out the overlay's own objects.
	ListOnlyBelow bool
}

// Store is an overlay. It implements segment.Store, and is safe for concurrent use.
type Store struct {
	below   Reader
	options Options

	mu      sync.Mutex
	objects map[string]object
	deleted map[string]bool // the keys whose objects in the store below are hidden
}

// object is one of the overlay's own objects.
type object struct {
	data   []byte
	source Reader // has the data under the same key; nil unless the object is a link
}

// New returns an overlay without changes.
func New(below Reader, o Options) *Store {
	return &Store{below: below, options: o, objects: make(map[string]object), deleted: make(map[string]bool)}
}

// Create implements segment.Store: it is no error if the key has these bytes already.
func (s *Store) Create(ctx context.Context, key string, parts ...[]byte) error {
	data := slices.Concat(parts...)
	length := int64(len(data)) + 1 // a longer object must not compare as equal
	there, _, err := s.ReadRange(ctx, key, 0, length)
	if errors.Is(err, fs.ErrNotExist) {
		if s.PutIfAbsent(key, data) {
			return nil
		}
		there, _, err = s.ReadRange(ctx, key, 0, length) // a concurrent create has won
	}
	if err != nil {
		return err
	}
	if !bytes.Equal(there, data) {
		return fmt.Errorf("create %s: %w", key, fs.ErrExist)
	}
	return nil
}

// PutIfAbsent stores an object in place of any that is below. It returns false if the overlay has its own under the key.
func (s *Store) PutIfAbsent(key string, data []byte) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, taken := s.objects[key]; taken {
		return false
	}
	s.objects[key] = object{data: data}
	return true
}

// Link makes the overlay read a key from source. It holds no copy of the object.
func (s *Store) Link(key string, source Reader) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.objects[key] = object{source: source}
}

// Delete removes an object. It is no error if there is none.
func (s *Store) Delete(_ context.Context, key string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.objects, key)
	if !s.options.KeepBelow {
		s.deleted[key] = true
	}
	return nil
}

// ReadRange implements segment.Store.
func (s *Store) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	o, isOwn, isDeleted := s.lookUp(key)
	switch {
	case isDeleted:
		return nil, 0, fmt.Errorf("read %s: %w", key, fs.ErrNotExist)
	case !isOwn:
		return s.below.ReadRange(ctx, key, offset, length)
	case o.source != nil:
		return o.source.ReadRange(ctx, key, offset, length)
	}
	size := int64(len(o.data))
	rest := o.data[min(offset, size):]
	return slices.Clone(rest[:min(length, int64(len(rest)))]), size, nil
}

func (s *Store) lookUp(key string) (o object, isOwn, isDeleted bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o, isOwn = s.objects[key]
	return o, isOwn, !isOwn && s.deleted[key]
}

// List implements segment.Store. It merges the overlay's own keys into the listing of the store below.
func (s *Store) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		var own []string
		if !s.options.ListOnlyBelow {
			own = s.OwnKeys(prefix, after)
		}
		for key, err := range s.below.List(ctx, prefix, after) {
			if err != nil {
				yield(key, err)
				return
			}
			for ; len(own) > 0 && own[0] <= key; own = own[1:] {
				if own[0] != key && !yield(own[0], nil) {
					return
				}
			}
			if _, _, isDeleted := s.lookUp(key); !isDeleted && !yield(key, nil) {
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

// OwnKeys is List for the objects that were created, put or linked in the overlay.
func (s *Store) OwnKeys(prefix, after string) (keys []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key := range s.objects {
		if strings.HasPrefix(key, prefix) && key > after {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// Raw is an overlay as a blobstore.Raw.
type Raw struct{ *Store }

// Create implements blobstore.Raw: a key that is taken is an error, whatever its bytes are.
func (r Raw) Create(ctx context.Context, key string, parts [][]byte) error {
	_, _, err := r.ReadRange(ctx, key, 0, 1)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err == nil || !r.PutIfAbsent(key, slices.Concat(parts...)) {
		return fs.ErrExist
	}
	return nil
}

// Close leaves the store below open.
func (Raw) Close() error { return nil }
