package cloudmodel

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"iter"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/base/retry"
)

const (
	// pageKeys is the size of a full page of a listing.
	pageKeys = 1000
	// keysPerSleep is how many keys of a page share one sleep, because real timers are too coarse for one key's time.
	keysPerSleep = 50
)

// Counts says what a [Store] has done, so that a test can prove that the profile took effect.
type Counts struct {
	Requests  int // a listing counts once for each page
	Failed    int // status 500 and lost connections
	Throttled int // by chance, for a prefix's rate, or for a name's
	Hung      int
	Conflicts int // status 409
	Late      int // creates that stored their bytes after the caller had given up
	Overlaps  int // writes that were refused because another of their name was running
}

// Store applies a profile to another store. Several clients may share it, and then share its rate limits. It is safe
// for concurrent use, and works on fake time.
type Store struct {
	raw     blobstore.Raw
	profile Profile

	mu     sync.Mutex
	rnd    *rand.Rand
	rates  rates
	counts Counts
	late   map[*time.Timer]bool // creates that are still on their way
	busy   map[string]bool      // names that a write is running for, with Profile.OneWriteAtATime
}

// New wraps raw. The same seed and the same sequence of requests give the same delays and faults.
func New(raw blobstore.Raw, profile Profile, seed uint64) *Store {
	return &Store{
		raw: raw, profile: profile, rnd: rand.New(rand.NewPCG(seed, 0)),
		late: make(map[*time.Timer]bool), busy: make(map[string]bool),
	}
}

// Counts returns what the store has done so far.
func (s *Store) Counts() Counts {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.counts
}

// Create implements [blobstore.Raw]. Once all bytes are sent, the create is carried out even if the caller gives up.
func (s *Store) Create(ctx context.Context, key string, parts [][]byte) error {
	size := 0
	for _, part := range parts {
		size += len(part)
	}
	if !s.beginWrite(key) {
		return s.refuseOverlap(ctx)
	}
	if err := s.receive(ctx, size); err != nil {
		s.endWrite(key)
		return err
	}
	sent := time.Now()
	o := s.draw(s.profile.Create, key, true)
	err := retry.Sleep(ctx, o.takes)
	if err != nil && o.refusal == nil {
		s.createLater(o.takes-time.Since(sent), key, bytes.Join(parts, nil))
		return err
	}
	defer s.endWrite(key)
	if err != nil {
		return err
	}
	if o.refusal != nil {
		return o.refusal
	}
	err = s.write(key, func() error { return s.raw.Create(ctx, key, parts) })
	if errors.Is(err, fs.ErrExist) && s.conflicts(key, sent) {
		return errConflict
	}
	return o.reply(err)
}

// createLater carries out a create whose caller has given up, and then ends its write.
func (s *Store) createLater(wait time.Duration, key string, body []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var timer *time.Timer
	timer = time.AfterFunc(wait, func() {
		err := s.write(key, func() error { return s.raw.Create(context.Background(), key, [][]byte{body}) })
		s.endWrite(key)
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.late, timer)
		if err == nil {
			s.counts.Late++
		}
	})
	s.late[timer] = true
}

// ReadRange implements [blobstore.Raw].
func (s *Store) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	o := s.draw(s.profile.Read, key, false)
	if err := o.await(ctx); err != nil {
		return nil, 0, err
	}
	data, size, err := s.raw.ReadRange(ctx, key, offset, length)
	if err := o.reply(err); err != nil {
		return nil, 0, err
	}
	if err := s.send(ctx, len(data)); err != nil {
		return nil, 0, err
	}
	return data, size, nil
}

// List implements [blobstore.Raw].
func (s *Store) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		left, err := s.nextPage(ctx, prefix)
		if err != nil {
			yield("", err)
			return
		}
		listed := 0
		for key, err := range s.raw.List(ctx, prefix, after) {
			for err == nil && left == 0 {
				if !yield("", nil) {
					return
				}
				left, err = s.nextPage(ctx, prefix)
			}
			left--
			listed++
			if err == nil && listed%keysPerSleep == 0 {
				err = retry.Sleep(ctx, keysPerSleep*s.profile.ListPerKey)
			}
			if err != nil {
				yield("", err)
				return
			}
			if !yield(key, nil) {
				return
			}
		}
	}
}

// nextPage makes the request for a page, and returns how many keys it may have.
func (s *Store) nextPage(ctx context.Context, prefix string) (keys int, err error) {
	o := s.draw(s.profile.List, prefix, false)
	if err := o.reply(o.await(ctx)); err != nil {
		return 0, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case !s.happens(s.profile.ShortPages):
		return pageKeys, nil
	case s.happens(0.5):
		return 0, nil
	}
	return s.rnd.IntN(pageKeys), nil
}

// Delete implements [blobstore.Raw].
func (s *Store) Delete(ctx context.Context, key string) error {
	if !s.beginWrite(key) {
		return s.refuseOverlap(ctx)
	}
	defer s.endWrite(key)
	o := s.draw(s.profile.Delete, key, true)
	if err := o.await(ctx); err != nil {
		return err
	}
	return o.reply(s.write(key, func() error { return s.raw.Delete(ctx, key) }))
}

// Close drops the creates that are still on their way, and closes the store below. If that store can be used after
// Close, so can this one.
func (s *Store) Close() error {
	s.mu.Lock()
	for timer := range s.late {
		timer.Stop()
	}
	clear(s.late)
	clear(s.busy)
	s.mu.Unlock()
	return s.raw.Close()
}

func (s *Store) transferTime(size int) time.Duration {
	if s.profile.BytesPerSecond == 0 {
		return 0
	}
	return time.Duration(float64(size) / float64(s.profile.BytesPerSecond) * float64(time.Second))
}
