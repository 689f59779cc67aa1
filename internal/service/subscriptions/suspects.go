package subscriptions

import (
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// An entry that kills its worker ends the leases of all that the worker holds, and they would come again together. So an
// entry whose lease has expired before becomes a suspect, and suspects are delivered one after the other. An expired
// lease makes a dead letter only of a suspect, and only if no other one can have killed the worker. Otherwise the entry
// gets an attempt beyond its limit, beside which no other suspect is out.

// suspectsApart is how long a suspect holds back the next one, unless it is answered. It lets long jobs run side by side.
const suspectsApart = time.Second

// suspects is the state of their deliveries.
type suspects struct {
	queue     queue           // their first entries are cached
	out       []suspectLease  // oldest first; some may have ended
	until     fragment.Micros // the newest holds back the next
	expiredAt fragment.Micros // when the lease of one has last expired
}

type suspectLease struct {
	unit  *unit
	lease lease
	began fragment.Micros
}

// isSuspect spares the entries of a worker that was killed once, which can be thousands, unless they are at their last attempt.
func (s *subscription) isSuspect(u *unit) bool {
	f := u.failure
	isAtLimit := s.config.MaxAttempts != 0 && f.attempts+1 >= s.config.MaxAttempts
	return f.expired && (f.attempts > 1 || isAtLimit)
}

func (s *subscription) isBeyondLimit(u *unit) bool {
	return s.config.MaxAttempts != 0 && u.failure.attempts >= s.config.MaxAttempts
}

// stillOut returns the leases of suspects that last.
func (x *suspects) stillOut() []suspectLease {
	x.out = slices.DeleteFunc(x.out, func(l suspectLease) bool { return l.unit.lease != l.lease })
	return x.out
}

func (s *subscription) hasSuspectDue(t fragment.Micros) bool {
	x := &s.suspects
	if x.queue.len == 0 {
		return false
	}
	out := x.stillOut()
	if len(out) == 0 {
		return true
	}
	newest := out[len(out)-1]
	mustBeAlone := s.isBeyondLimit(x.queue.first) || s.isBeyondLimit(newest.unit)
	return !mustBeAlone && t >= newest.began+micros(suspectsApart)
}

func (s *subscription) leaseSuspect(duration time.Duration, t fragment.Micros) api.Delivery {
	u := s.suspects.queue.first
	d := s.leaseRun(u, 1, s.c.nameOf(u.id.log), duration, t)
	s.suspects.noteLease(u, t)
	return d
}

func (x *suspects) noteLease(u *unit, t fragment.Micros) {
	x.out = append(x.out, suspectLease{u, u.lease, t})
	x.until = t + micros(suspectsApart)
}

// expire reports whether a unit whose lease expires is the only suspect that can have killed its worker.
func (x *suspects) expire(u *unit) (guilty bool) {
	out := x.stillOut()
	i := slices.IndexFunc(out, func(l suspectLease) bool { return l.unit == u })
	if i < 0 {
		return false
	}
	guilty = len(out) == 1 && x.expiredAt <= out[i].began
	x.expiredAt = now()
	return guilty
}

// expire ends a lease that has got no answer. That counts as an attempt of its first entry.
func (s *subscription) expire(u *unit) {
	guilty := s.suspects.expire(u)
	l := u.lease
	u.lease = lease{}
	s.touchUnit(u)
	if !u.isPendingBelow(l.to) {
		return
	}
	if u.count(l.to) > 1 {
		u.singleBelow = l.to
	}
	s.fail(u, fmt.Sprintf("the worker has not answered within its lease of %v", l.duration), 0, guilty)
	u.failure.expired = true
}
