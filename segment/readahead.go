package segment

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"iter"
	"sync"
)

// A ReadAhead holds at most (keysAhead + keysBehind) × aheadObjectBytes, which is 20 MiB.
const (
	// keysAhead is how many keys are read beyond the furthest that was asked for.
	keysAhead = 256
	// keysBehind is how many keys before that one are kept, for callers that make several reads at once.
	keysBehind = 64
	// aheadObjectBytes is how much is read of an object. The caller reads the rest of a larger one within its own bounds.
	aheadObjectBytes = 64 << 10
)

// ReadAhead is a Store that hides the latency of another from code that reads many small objects in a known order. Safe
// for concurrent use.
//
// That code stays sequential, and so do its checks. Objects never change, so bytes that were read a little earlier are
// as good as fresh ones. That an object is missing is never taken from an earlier read, because callers compare the
// time of that observation with their staleness checks.
type ReadAhead struct {
	Store
	ctx    context.Context // of the reads ahead
	cancel context.CancelFunc
	reads  sync.WaitGroup

	mu      sync.Mutex // guards what follows, and aheadObject.asked
	nextKey func() (string, bool)
	endKeys func()
	window  []*aheadObject // in the order of the keys
	byKey   map[string]*aheadObject
	taken   int  // keys, so far
	large   bool // the last object that was read is larger than aheadObjectBytes
}

// aheadObject is a key in the window.
type aheadObject struct {
	key   string
	place int  // among all keys
	asked bool // for its first bytes

	done chan struct{} // closed once the following are set; nil: it is not read ahead
	data []byte
	size int64
	err  error
}

// NewReadAhead begins to read the objects with the given keys. Callers should ask for them in about that order. They may
// leave some out, and ask for others. Close must follow.
func NewReadAhead(ctx context.Context, store Store, keys iter.Seq[string]) *ReadAhead {
	s := &ReadAhead{Store: store, byKey: make(map[string]*aheadObject)}
	s.ctx, s.cancel = context.WithCancel(ctx)
	s.nextKey, s.endKeys = iter.Pull(keys)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.moveWindow(-1)
	return s
}

// Close ends the reads ahead, and waits for them. Later reads go to the store below.
func (s *ReadAhead) Close() {
	s.mu.Lock()
	s.endKeys()
	s.window, s.byKey = nil, nil
	s.mu.Unlock()
	s.cancel()
	s.reads.Wait()
}

// ReadRange implements Store.
func (s *ReadAhead) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	o := s.ask(key, offset)
	if o == nil {
		return s.read(ctx, key, offset, length)
	}
	select {
	case <-o.done:
	case <-ctx.Done():
		return nil, 0, context.Cause(ctx)
	}
	if o.err != nil && !errors.Is(o.err, fs.ErrNotExist) {
		return nil, 0, o.err // the store has used up its retries
	}
	from := min(offset, o.size)
	to := from + min(length, o.size-from)
	if o.err != nil || to > int64(len(o.data)) {
		return s.read(ctx, key, offset, length)
	}
	return bytes.Clone(o.data[from:to]), o.size, nil
}

// ask moves the window to a key, and returns the read that can serve it, if any.
func (s *ReadAhead) ask(key string, offset int64) *aheadObject {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := s.byKey[key]
	if o == nil {
		return nil
	}
	if offset == 0 && o.asked { // the caller starts over, perhaps because the bytes were damaged in transit
		delete(s.byKey, key)
		return nil
	}
	o.asked = o.asked || offset == 0
	s.moveWindow(o.place)
	if o.done == nil {
		return nil
	}
	return o
}

// moveWindow drops the keys that are too far before a place, and adds those after it. The caller must hold s.mu.
func (s *ReadAhead) moveWindow(place int) {
	for len(s.window) > 0 && s.window[0].place <= place-keysBehind {
		delete(s.byKey, s.window[0].key)
		s.window[0] = nil
		s.window = s.window[1:]
	}
	for s.taken <= place+keysAhead {
		key, more := s.nextKey()
		if !more {
			return
		}
		o := &aheadObject{key: key, place: s.taken}
		s.taken++
		s.window = append(s.window, o)
		s.byKey[key] = o
		if s.large { // its neighbours are probably large too, and would be read twice
			continue
		}
		o.done = make(chan struct{})
		s.reads.Go(func() {
			defer close(o.done)
			o.data, o.size, o.err = s.read(s.ctx, key, 0, aheadObjectBytes)
		})
	}
}

// read reads from the store below, and notes whether the object is large.
func (s *ReadAhead) read(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	data, size, err := s.Store.ReadRange(ctx, key, offset, length)
	if err == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.large = size > aheadObjectBytes
	}
	return data, size, err
}
