package bucketjournal

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/storage/journal"
)

const (
	// startGrace is how long after Open a start waits for the last bucket, once the others are enough.
	startGrace = 500 * time.Millisecond
	// startPatience is how long a start waits for buckets that it can do without.
	startPatience = 3 * time.Second
)

// RefusedError means that the settings name a bucket that must not keep this deployment's journals.
type RefusedError struct {
	URL string // without secrets
	Err error
}

func (e *RefusedError) Error() string { return fmt.Sprintf("journal bucket %s: %v", e.URL, e.Err) }
func (e *RefusedError) Unwrap() error { return e.Err }

// MissingError means that a chain cannot be sealed, because too few of its members are available.
type MissingError struct {
	Epoch      fragment.Epoch
	Have, Need int
	Err        error // describes each member that is missing
}

func (e *MissingError) Error() string {
	return fmt.Sprintf("chain %d may have acknowledged entries in its journal buckets; it needs %d of them, and %d can be used: %v",
		uint64(e.Epoch), e.Need, e.Have, e.Err)
}

// Check names the deployment that uses the buckets, and waits briefly for them to answer. A bucket
// that does not is no error, because its zone may be lost. Errors: *RefusedError.
func (s *Set) Check(ctx context.Context, owner Owner) error {
	s.update(func() {
		s.owner = &owner
		for _, b := range s.buckets {
			s.judgeLocked(b)
		}
	})
	return s.awaitChecks(ctx, errUnchecked, s.opened)
}

// Claim makes the empty buckets members, now and whenever one is found. It must follow Check, and
// may be repeated. Errors: *RefusedError.
func (s *Set) Claim(ctx context.Context) error {
	s.mu.Lock()
	repeated := s.claims
	s.claims = true
	s.mu.Unlock()
	if repeated {
		return s.refusal()
	}
	for i, status := range s.Status() {
		if errors.Is(status.Err, errEmpty) {
			s.buckets[i].check.send()
		}
	}
	if err := s.awaitChecks(ctx, errEmpty, time.Now()); err != nil {
		return err
	}
	for _, status := range s.Status() {
		// A check that is still under way is reported if it fails.
		if status.Err != nil && !errors.Is(status.Err, errUnchecked) && !errors.Is(status.Err, errEmpty) {
			s.cfg.Logger.Warn("this node starts without one of its journal buckets", "bucket", status.URL, "err", status.Err)
		}
	}
	return nil
}

// awaitChecks waits until no bucket's state is pending, or for a time from since on. It then returns any refusal.
func (s *Set) awaitChecks(ctx context.Context, pending error, since time.Time) error {
	settled := func() bool { return s.countLocked(pending) == 0 }
	enough := func() bool { return settled() || s.countLocked(nil) >= journal.Quorum(len(s.buckets)) }
	s.awaitUntil(ctx, since.Add(startGrace), settled)
	s.awaitUntil(ctx, since.Add(startPatience), enough)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return s.refusal()
}

func (s *Set) awaitUntil(ctx context.Context, deadline time.Time, done func() bool) {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	_ = s.await(ctx, done) // the caller goes on with what is known by then
}

// refusal returns a *RefusedError for the first bucket that must not be used.
func (s *Set) refusal() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range s.buckets {
		if err := s.refusalLocked(b); err != nil {
			return &RefusedError{URL: b.URL, Err: err}
		}
	}
	return nil
}

// Require returns a *MissingError unless enough of a chain's members are at hand to seal it. It logs
// those that are not. It must follow Check. A Set without places has no member.
func (s *Set) Require(ctx context.Context, epoch fragment.Epoch, members []fragment.JournalBucket) error {
	need := journal.FenceQuorum(len(members))
	var missing []error
	err := s.await(ctx, func() bool {
		missing = nil
		for _, m := range members {
			if b := s.memberLocked(m.ID); b == nil || !allowsSeal(b.err) { // a sealer must also write to it
				missing = append(missing, s.missingLocked(m))
			}
		}
		return len(members)-len(missing) >= need || s.countLocked(errUnchecked) == 0
	})
	if err != nil {
		return err
	}
	if have := len(members) - len(missing); have < need {
		return &MissingError{Epoch: epoch, Have: have, Need: need, Err: journal.JoinProblems(missing)}
	}
	for _, err := range missing {
		s.cfg.Logger.Warn("a journal of a chain is missing; the others hold its entries", "chain", epoch, "err", err)
	}
	return nil
}
