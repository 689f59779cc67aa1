package bucketjournal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/journal"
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

// MissingError means that a chain cannot be sealed, because too few of its members are available and intact.
type MissingError struct {
	Epoch      fragment.Epoch
	Have, Need int
	Err        error // describes each member that is missing or damaged
}

// Missing returns the error of a start whose sealer has found too few journals.
func Missing(short *journal.TooFewError) *MissingError {
	problems := slices.DeleteFunc(slices.Clone(short.Problems), func(err error) bool { return err == nil })
	return &MissingError{Epoch: short.Epoch, Have: short.Intact, Need: short.Need, Err: journal.JoinProblems(problems)}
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

// Require returns a *MissingError unless enough of a chain's members have an intact journal to seal it. It
// changes nothing, so the writer may run. A chain that is sealed and swept meanwhile looks damaged.
// Require must follow Check. A Set without places has no member. It keeps the slots for the seal, until ForgetSlots.
func (s *Set) Require(ctx context.Context, epoch fragment.Epoch, nonce fragment.Nonce, members []fragment.JournalBucket) error {
	s.cacheSlots(chainName{epoch, nonce})
	required := make([]journal.Member, len(members))
	for i, m := range members {
		required[i] = requiredMember{unfencedMember{set: s, named: m, all: members, nonce: nonce}}
	}
	_, err := journal.Recover(ctx, epoch, required)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if short, ok := errors.AsType[*journal.TooFewError](err); ok {
		return Missing(short)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range members {
		if err := s.unusableLocked(m); err != nil {
			s.cfg.Logger.Warn("a journal of a chain is missing; the others hold its entries", "chain", epoch, "err", err)
		}
	}
	return err
}

// unusableLocked says why a sealer cannot count on a member; nil if it can. It must also write to it.
func (s *Set) unusableLocked(named fragment.JournalBucket) error {
	if b := s.memberLocked(named.ID); b != nil && allowsSeal(b.err) {
		return nil
	}
	return s.missingLocked(named)
}

// requiredMember predicts a sealer's answer, without its records.
type requiredMember struct{ unfencedMember }

func (m requiredMember) Fence(ctx context.Context, epoch fragment.Epoch, progress journal.Progress) (journal.Held, error) {
	var unusable error
	err := m.set.await(ctx, func() bool {
		unusable = m.set.unusableLocked(m.named)
		return unusable == nil || m.set.countLocked(errUnchecked) == 0
	})
	if err := cmp.Or(err, unusable); err != nil {
		return journal.Held{}, err
	}
	held, err := journal.WithStallLimit(m.unfencedMember).Fence(ctx, epoch, progress)
	if errors.Is(err, errOvertaken) { // a writer that uploads soon needs none of the slots that were in doubt
		return journal.Held{Intact: true}, nil
	}
	if errors.Is(err, journal.ErrStalled) {
		err = fmt.Errorf("journal bucket %s: %w", m.named.URL, err)
	}
	return journal.Held{Intact: held.Intact, Damage: held.Damage}, err
}
