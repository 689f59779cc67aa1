package subscriptions

import (
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// An entry that kills its worker ends the leases of all that the worker holds, and they would come again together. So an
// entry whose lease has expired before becomes a suspect. Suspects are delivered one at a time, and only a suspect
// becomes a dead letter by an expired lease.

// suspectsApart is how long a suspect holds back the next one, unless it is answered. It lets long jobs run side by side.
const suspectsApart = time.Second

// suspects is the state of their deliveries.
type suspects struct {
	queue  queue // their first entries are cached
	out    *unit // the last that was delivered
	serial uint64
	until  fragment.Micros
}

// isSuspect spares the entries of a worker that was killed once, which can be thousands, unless they are at their last attempt.
func (s *subscription) isSuspect(u *unit) bool {
	f := u.failure
	isAtLimit := s.config.MaxAttempts != 0 && f.attempts+1 >= s.config.MaxAttempts
	return f.expired && (f.attempts > 1 || isAtLimit)
}

func (s *subscription) hasSuspectDue(t fragment.Micros) bool {
	x := &s.suspects
	lastIsOut := x.out != nil && x.out.lease.serial == x.serial && t < x.until
	return x.queue.len > 0 && !lastIsOut
}

func (s *subscription) leaseSuspect(duration time.Duration, t fragment.Micros) api.Delivery {
	x := &s.suspects
	x.out = x.queue.first
	d := s.leaseRun(x.out, 1, s.c.nameOf(x.out.id.log), duration, t)
	x.serial = x.out.lease.serial
	x.until = t + micros(suspectsApart)
	return d
}

// expire ends a lease that has got no answer. That counts as an attempt of its first entry.
func (s *subscription) expire(u *unit) {
	l := u.lease
	u.lease = lease{}
	s.touchUnit(u)
	if !u.isPendingBelow(l.to) {
		return
	}
	if u.count(l.to) > 1 {
		u.singleBelow = l.to
	}
	s.fail(u, fmt.Sprintf("the worker has not answered within its lease of %v", l.duration), 0, s.isSuspect(u))
	u.failure.expired = true
}
