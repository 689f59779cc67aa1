package bucketjournal

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment/journal"
)

// Place is a bucket that the settings name.
type Place struct {
	URL string // for messages: without secrets, and within fragment.JournalBucketURLMax
	// Open opens the bucket. It is called until it succeeds.
	Open func(context.Context) (_ *blobstore.Bucket, close func() error, _ error)
	// CreatePrice is what the budget counts for one create, in dollars.
	CreatePrice float64
}

// WrongSettingError is an error of Place.Open that no later attempt can avoid. It refuses the start.
type WrongSettingError struct{ Err error }

func (e WrongSettingError) Error() string { return e.Err.Error() }
func (e WrongSettingError) Unwrap() error { return e.Err }

// Config configures a Set.
type Config struct {
	Places []Place
	// Probe checks that a store keeps its promises, and may write to it. A *blobstore.ProbeError
	// refuses the start. nil: there is no such check, and none of deletes.
	Probe  func(context.Context, *blobstore.Bucket) error
	Budget *requestbudget.Budget // paces the creates of slots; may be nil
	Logger *slog.Logger          // nil: silent
}

// Set is the journal buckets of one process. It checks each of them in the background, and again after a
// failure. Before Claim it changes nothing in them, apart from Config.Probe and the fences that it is
// asked for. It implements journal.Buckets, and is safe for concurrent use.
type Set struct {
	cfg     Config
	buckets []*bucket
	opened  time.Time
	life    context.Context
	end     context.CancelFunc
	tasks   sync.WaitGroup
	sealed  func(fragment.Epoch) bool // nil before StartSweeping

	mu      sync.Mutex    // guards what follows, and the buckets' fields
	changed chan struct{} // closed and replaced when a bucket's state changes
	owner   *Owner        // nil before Check
	claims  bool          // empty buckets are made members
	reads   bool          // StartReading was called
}

// bucket is a Place, and what is known of it.
type bucket struct {
	Place
	check, sweep signal

	store      *blobstore.Bucket // nil until it is open
	closeStore func() error
	identity   identity // as last read; zero if there is none
	foreign    error    // why the identity is not that of the Set's owner
	probed     bool     // it has passed Config.Probe since it last failed
	err        error    // of the last check or failure
	avoided    journal.Avoidance
	failure    error                    // why it was last avoided
	caches     map[chainName]*slotCache // empty except from Require to ForgetSlots
	// written has the chains that this process has written here, until a sweep after their writer's end.
	written map[chainName]*activity
}

// Open returns a Set, and begins to check its buckets. Check and Close must follow.
func Open(c Config) *Set {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	s := &Set{cfg: c, opened: time.Now(), changed: make(chan struct{})}
	s.life, s.end = context.WithCancel(context.Background())
	for _, p := range c.Places {
		s.buckets = append(s.buckets, &bucket{
			Place: p, check: newSignal(), sweep: newSignal(), err: errUnchecked,
			written: make(map[chainName]*activity), caches: make(map[chainName]*slotCache),
		})
	}
	for _, b := range s.buckets {
		s.tasks.Go(func() { s.runChecks(b) })
	}
	return s
}

// lastSweepMax bounds the sweep of a Set that closes. The next start does what is left.
const lastSweepMax = 2 * time.Second

// Close sweeps the sealed chains that this process has written, and closes the buckets.
func (s *Set) Close(ctx context.Context) error {
	s.end()
	s.tasks.Wait()
	if s.sealed != nil {
		ctx, cancel := context.WithTimeout(ctx, lastSweepMax)
		defer cancel()
		s.sweepWritten(ctx)
	}
	var failures []error
	for _, b := range s.buckets {
		if b.store != nil {
			failures = append(failures, b.closeStore())
		}
	}
	return errors.Join(failures...)
}

// Status implements journal.Buckets.
func (s *Set) Status() []journal.BucketStatus {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := make([]journal.BucketStatus, len(s.buckets))
	for i, b := range s.buckets {
		problem := s.problemLocked(b)
		all[i] = journal.BucketStatus{JournalBucket: fragment.JournalBucket{ID: b.identity.ID, URL: b.URL}, Err: problem, CanSeal: allowsSeal(problem)}
		if problem == nil && b.avoided.Active() {
			all[i].Err = fmt.Errorf("it is avoided for %v after this failure: %v", b.avoided.Pause(), b.failure)
		}
	}
	return all
}

// Failed implements journal.Buckets.
func (s *Set) Failed(id string, cause error) {
	s.update(func() {
		for _, b := range s.buckets {
			if b.identity.ID == id {
				b.err = cause
				b.failure = cause
				b.avoided.Add()
				b.probed = false
				b.check.send()
			}
		}
	})
}

// update changes the buckets' state, and wakes those who wait for it.
func (s *Set) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	close(s.changed)
	s.changed = make(chan struct{})
}

// await waits until done, which is called under s.mu, returns true.
func (s *Set) await(ctx context.Context, done func() bool) error {
	for {
		s.mu.Lock()
		ok := done()
		changed := s.changed
		s.mu.Unlock()
		if ok {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-s.life.Done():
			return journal.ErrClosed
		}
	}
}

// allowsSeal reports whether a chain can be sealed from a bucket with a problem, which may be nil.
func allowsSeal(problem error) bool { return problem == nil || errors.Is(problem, errNoDeletes) }

// problemLocked says why a bucket does not work; nil if it does.
func (s *Set) problemLocked(b *bucket) error {
	if err := s.refusalLocked(b); err != nil {
		return err
	}
	return b.err
}

// refusalLocked says why the settings must not name a bucket. Waiting does not help with such a problem.
func (s *Set) refusalLocked(b *bucket) error {
	_, unsafe := errors.AsType[*blobstore.ProbeError](b.err)
	switch first := s.memberLocked(b.identity.ID); {
	case b.foreign != nil:
		return b.foreign
	case first != nil && first != b:
		return fmt.Errorf("it is the same bucket as %s, or a copy of it: name each journal bucket once", first.URL)
	case unsafe || errs.Has[WrongSettingError](b.err) || errors.Is(b.err, errMainBucket):
		return b.err
	}
	return nil
}

// memberLocked returns the bucket that is the owner's member with an id; nil if none is known to be.
func (s *Set) memberLocked(id string) *bucket {
	for _, b := range s.buckets {
		if id != "" && b.identity.ID == id && s.owner != nil && b.foreign == nil {
			return b
		}
	}
	return nil
}

// countLocked returns the number of buckets whose last check has ended with err.
func (s *Set) countLocked(err error) (n int) {
	for _, b := range s.buckets {
		if errors.Is(b.err, err) {
			n++
		}
	}
	return n
}

// find returns the bucket of a chain's member. It waits for the buckets that have not answered yet.
func (s *Set) find(ctx context.Context, named fragment.JournalBucket) (b *bucket, store *blobstore.Bucket, err error) {
	waitErr := s.await(ctx, func() bool {
		if b = s.memberLocked(named.ID); b != nil {
			store = b.store
			return true
		}
		err = s.missingLocked(named)
		return s.countLocked(errUnchecked) == 0
	})
	if b != nil {
		return b, store, nil
	}
	for _, b := range s.buckets { // an operator may have put member.json back
		b.check.send()
	}
	return nil, nil, errors.Join(err, waitErr)
}

// missingLocked says why no bucket is known to be a chain's member.
func (s *Set) missingLocked(named fragment.JournalBucket) error {
	for _, b := range s.buckets {
		if b.URL != named.URL && b.identity.ID != named.ID {
			continue
		}
		if errors.Is(b.err, journal.ErrDamaged) && b.identity.ID == "" {
			return fmt.Errorf("journal bucket %s, whose id was %s: %v", b.URL, named.ID, b.err)
		}
		if problem := s.problemLocked(b); problem != nil {
			return fmt.Errorf("journal bucket %s: %v", b.URL, problem)
		}
		return fmt.Errorf("journal bucket %s was emptied or replaced: its %s has another id", b.URL, IdentityKey)
	}
	return journal.NotConfigured(named)
}
