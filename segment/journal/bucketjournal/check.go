package bucketjournal

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/localdisk"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/segment/journal"
)

// checkTimeout bounds one check of a bucket. The bucket itself would retry a request for a minute.
const checkTimeout = 10 * time.Second

// absentKey names no object.
const absentKey = "probe/absent"

// retryPause paces the attempts to reach a bucket.
var retryPause = retry.Backoff{Min: 250 * time.Millisecond, Max: 5 * time.Second}

var (
	errUnchecked  = errors.New("it has not answered yet")
	errNoDeletes  = errors.New("its objects cannot be deleted")
	errMainBucket = errors.New("it holds the " + fragment.ClusterKey + " of a deployment: a journal bucket needs a place of its own, for example with ?prefix=journal/")
)

// runChecks checks a bucket when asked to, and repeatedly while it has a problem.
func (s *Set) runChecks(b *bucket) {
	failures := 0
	warned := false
	for s.life.Err() == nil {
		err := s.checkBucket(b)
		if s.life.Err() != nil {
			return
		}
		if errs.Has[*localdisk.GoneError](err) {
			err = fmt.Errorf("%w; if it is lost, restart the node, which makes an empty directory there a new member", err)
		}
		var problem error
		var started bool
		s.update(func() {
			b.err = err
			problem = s.problemLocked(b)
			started = s.claims || s.reads
		})
		if problem == nil {
			if warned {
				s.cfg.Logger.Info("a journal bucket works again", "bucket", b.URL)
			}
			failures = 0
			warned = false
			b.sweep.send()
			b.check.wait(s.life)
			continue
		}
		if started && !warned { // until then, the start reports it
			s.cfg.Logger.Warn("a journal bucket cannot be used; checking it again and again", "bucket", b.URL, "err", problem)
			warned = true
		}
		select {
		case <-b.check:
		case <-time.After(retryPause.Delay(failures)):
		case <-s.life.Done():
		}
		failures++
	}
}

// checkBucket opens a bucket, reads its identity and probes it. After Claim it makes an empty one a member.
func (s *Set) checkBucket(b *bucket) error {
	ctx, cancel := context.WithTimeout(s.life, checkTimeout)
	defer cancel()
	store, err := s.open(ctx, b)
	if err != nil {
		return err
	}
	x, err := readIdentity(ctx, store)
	empty := errors.Is(err, errEmpty)
	if err != nil && !empty {
		return err
	}
	s.setIdentity(b, x)
	if empty {
		if err := refuseMainBucket(ctx, store); err != nil {
			return err
		}
	}
	if err := s.probe(ctx, b, store); err != nil || !empty {
		return err
	}
	return s.claim(ctx, b, store)
}

// open returns a bucket's store. It is opened only once: opening a directory again would create it in
// place of a disk that was unmounted.
func (s *Set) open(ctx context.Context, b *bucket) (*blobstore.Bucket, error) {
	if b.store != nil { // only this goroutine sets it
		return b.store, nil
	}
	store, closeStore, err := b.Open(ctx)
	if err != nil {
		return nil, err
	}
	s.update(func() {
		b.store = WithSortedListings(store)
		b.closeStore = closeStore
	})
	return b.store, nil
}

func (s *Set) setIdentity(b *bucket, x identity) {
	s.update(func() {
		if x.ID != b.identity.ID {
			b.avoided = journal.Avoidance{} // another member has failed
		}
		b.identity = x
		s.judgeLocked(b)
	})
}

// judgeLocked decides whether a bucket belongs to another deployment.
func (s *Set) judgeLocked(b *bucket) {
	b.foreign = nil
	if s.owner != nil && b.identity.ID != "" {
		b.foreign = b.identity.admit(*s.owner)
	}
}

func refuseMainBucket(ctx context.Context, store *blobstore.Bucket) error {
	switch _, _, err := store.ReadRange(ctx, fragment.ClusterKey, 0, 1); {
	case err == nil:
		return errMainBucket
	case errors.Is(err, fs.ErrNotExist):
		return nil
	default:
		return err
	}
}

// probe runs Config.Probe, unless the bucket has passed it since its last failure or is not to be used.
// That passes without deletes, and then leaves its objects behind. So deletes have their own check, which can be repeated.
func (s *Set) probe(ctx context.Context, b *bucket, store *blobstore.Bucket) error {
	s.mu.Lock()
	skip := s.cfg.Probe == nil || b.foreign != nil
	probed := b.probed
	s.mu.Unlock()
	if skip {
		return nil
	}
	if !probed {
		if err := s.cfg.Probe(ctx, store); err != nil {
			return err
		}
		s.update(func() { b.probed = true })
	}
	if err := blobstore.ForChecks(store).Delete(ctx, absentKey); err != nil {
		return fmt.Errorf("%w: %w", errNoDeletes, err)
	}
	return nil
}

// claim makes an empty bucket a member, if the Set may. It returns errEmpty otherwise.
func (s *Set) claim(ctx context.Context, b *bucket, store *blobstore.Bucket) error {
	s.mu.Lock()
	owner := s.owner
	// A copy must not take a bucket in the original's settings that happens to be empty.
	allowed := s.claims && !slices.ContainsFunc(s.buckets, func(other *bucket) bool { return other.foreign != nil })
	s.mu.Unlock()
	if !allowed {
		return errEmpty
	}
	x, err := createIdentity(ctx, store, *owner)
	if err != nil {
		return fmt.Errorf("create %s: %w", IdentityKey, err)
	}
	s.cfg.Logger.Info("an empty bucket has become a journal bucket", "bucket", b.URL, "id", x.ID)
	s.setIdentity(b, x)
	return nil
}
