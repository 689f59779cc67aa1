package subscriptions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

func (c *coordinator) answer(ctx context.Context, ref api.SubscriptionRef, answers []api.Answer) (late []int, err error) {
	receipts := make([]receipt, len(answers))
	for i, a := range answers {
		if receipts[i], err = checkAnswer(a); err != nil {
			return nil, invalidAnswer(i, a, err)
		}
	}
	var stored *round
	var stores bool
	err = c.with(ctx, ref, func(s *subscription) error {
		for i, r := range receipts {
			if r.subscription != s.id {
				return invalidAnswer(i, answers[i], fmt.Errorf("it does not belong to %v, but to another or a deleted one", ref))
			}
		}
		for i, r := range receipts {
			if !s.answer(r, answers[i]) {
				late = append(late, i)
			}
		}
		stored = c.last // also if this call repeats one whose round has not ended
		stores = c.next != nil
		return nil
	})
	if err != nil {
		return nil, err
	}
	if !stores { // then no round proves that this node is still the coordinator, and knows what is done
		if err := c.term.Confirm(ctx); err != nil {
			return nil, err
		}
	}
	return late, c.await(ctx, stored)
}

func invalidAnswer(i int, a api.Answer, why error) error {
	return fmt.Errorf("%w: answer %d, with the receipt %.100q: %v", api.ErrInvalid, i+1, a.Receipt, why)
}

func checkAnswer(a api.Answer) (receipt, error) {
	r, err := decodeReceipt(a.Receipt)
	last := r.lease.to
	if a.Outcome == api.OutcomeRetry {
		last--
	}
	switch {
	case err != nil:
	case a.Outcome < api.OutcomeDone || a.Outcome > api.OutcomeRelease:
		err = errors.New("it has no outcome; want done, retry, working or release")
	case a.Outcome == api.OutcomeDone && a.Next != 0:
		err = errors.New("done is about the whole delivery, and takes no LSN")
	case a.Next != 0 && (a.Next < r.from || a.Next > last):
		err = fmt.Errorf("LSN %d is not in the delivery, which has %d to %d", a.Next, r.from, r.lease.to-1)
	case a.Outcome != api.OutcomeRetry && (a.Delay != 0 || a.Error != ""):
		err = errors.New("only a retry takes a delay or an error")
	case a.Delay < 0 || a.Delay > api.RetryDelayMax:
		err = fmt.Errorf("the delay is %v, want at most %v", a.Delay, api.RetryDelayMax)
	}
	return r, err
}

// answer applies a worker's answer, and returns false if that is late.
func (s *subscription) answer(r receipt, a api.Answer) (accepted bool) {
	if r.epoch != s.epoch {
		return false
	}
	done := a.Outcome == api.OutcomeDone
	below := cmp.Or(a.Next, r.from)
	if done {
		below = r.lease.to
	}
	u := s.unitFor(r)
	if u == nil {
		return done && s.hasRead(r)
	}
	if u.lease != r.lease && !s.mayStandIn(u, r, done, below) {
		return done && u.head() >= r.lease.to
	}
	entries := u.count(below) - u.count(r.from)
	if s.completeDurably(u, below) {
		s.c.counts.done.Add(float64(entries))
	}
	if a.Outcome == api.OutcomeWorking {
		s.renew(u, r.lease)
		return true
	}
	u.lease = lease{}
	s.touchUnit(u)
	if a.Outcome == api.OutcomeRetry && u.isPendingBelow(r.lease.to) { // an entry that is not read again yet may be long done
		s.fail(u, cmp.Or(clipError(a.Error), "the worker has asked for a retry"), a.Delay, true)
	}
	s.c.store()
	s.schedule(u)
	return true
}

// count returns about how many entries of the unit lie below an LSN.
func (u *unit) count(below fragment.LSN) (n int) {
	for _, x := range u.spans {
		if x.from >= below {
			break
		}
		n += int(min(x.to, below) - x.from)
	}
	return n
}

// hasRead reports whether the read has passed the entries of a delivery. If so, they are in a unit or done.
func (s *subscription) hasRead(r receipt) bool {
	return r.lease.term == s.c.nonce || s.checked != 0 || s.log != 0 && r.lease.to <= s.next
}

// unitFor returns the unit of a delivery, and keeps it until the read has passed the delivery's entries. It returns nil
// if they are done, or if too many units are kept like that.
func (s *subscription) unitFor(r receipt) *unit {
	u := s.units[r.unit]
	if s.hasRead(r) || u != nil && len(u.spans) > 0 && u.end() >= r.lease.to {
		return u
	}
	if u == nil && s.unread >= PendingMax {
		return nil
	}
	if u == nil {
		u = s.newUnit(r.unit)
	}
	s.setUnread(u, max(u.unreadTo, r.lease.to))
	return u
}

// mayStandIn reports whether an answer counts although its lease is not the unit's. It never ends another lease.
// A late done counts while no other worker has the entries. Any answer does if an earlier coordinator has not stored its lease.
func (s *subscription) mayStandIn(u *unit, r receipt, done bool, below fragment.LSN) bool {
	if u.lease.held() || u.failure.dead || u.head() >= r.lease.to {
		return false
	}
	isUnstored := r.lease.term != s.c.nonce && r.attempt == u.failure.attempts+1 && u.head() <= below
	return done || isUnstored
}

func (s *subscription) renew(u *unit, l lease) {
	if u.lease != l {
		u.lease = l
		s.touchUnit(u)
		s.c.storeSoon()
	}
	u.due = now() + micros(l.duration)
	s.schedule(u)
}

// clipError returns valid UTF-8, which gRPC requires.
func clipError(text string) string {
	return strings.Clone(strings.ToValidUTF8(text[:min(len(text), api.AnswerErrorBytesMax)], ""))
}
