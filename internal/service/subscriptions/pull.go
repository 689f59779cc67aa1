package subscriptions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// pullBytes is the size from which a response is full.
const pullBytes = 1 << 20

// A node that has forwarded a pull may fall silent while that waits, and its deliveries would be lost until their leases
// end. So such a call gets no entries once it has waited. It gets an empty reply, and the node repeats it at once.
const (
	forwardedFreshFor = 5 * time.Millisecond
	// repeatPatience is how long entries wait for those repeats, before further calls are ended.
	repeatPatience = 20 * time.Millisecond
	// forwardedReplyTime is how long after its start a forwarded pull may have deliveries on their way.
	forwardedReplyTime = 500 * time.Millisecond
)

// forwardPull makes one call to the coordinator. If this node ends it, as at a shutdown, the worker still waits for the
// answer. So a young call may finish first: its entries may be leased already.
func forwardPull(ctx context.Context, at logservice.Subscriptions, r api.PullRequest) (api.Pulled, error) {
	if err := ctx.Err(); err != nil {
		return api.Pulled{}, err
	}
	young := time.NewTimer(forwardedReplyTime)
	defer young.Stop()
	call, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancel(nil)
	defer context.AfterFunc(ctx, func() {
		cause := context.Cause(ctx)
		if errors.Is(cause, api.ErrClosed) || errors.Is(cause, api.ErrUnavailable) {
			select {
			case <-young.C:
			case <-call.Done():
			}
		}
		cancel(cause)
	})()
	pulled, err := at.Pull(call, r)
	if err != nil {
		err = cmp.Or(ctx.Err(), err) // the call has no deadline, and would report one as a cancellation
	}
	return pulled, err
}

// waiter is a call that waits for deliveries.
type waiter struct {
	request      api.PullRequest
	since        fragment.Micros
	mustRepeatAt fragment.Micros // 0: never
	check        uint64          // for a call that does not wait for new entries: the read that must have caught up
	done         chan struct{}
	pulled       api.Pulled
	err          error
}

// pull takes a request that has no defaults left.
func (c *coordinator) pull(ctx context.Context, r api.PullRequest) (api.Pulled, error) {
	w := &waiter{request: r, since: now(), done: make(chan struct{})}
	if rpc.Forwarded(ctx) && r.Wait != 0 {
		w.mustRepeatAt = w.since + micros(forwardedFreshFor)
	}
	var s *subscription
	join := func(found *subscription) error {
		s = found
		if err := checkSame(r.Ref, s.config, r.Config); err != nil {
			return err
		}
		s.notePartition(r.Ref.Log)
		s.waiters = append(s.waiters, w)
		s.appetite = r.Entries
		if r.Wait == 0 {
			w.check = s.opened + 1
		}
		return nil
	}
	err := c.with(ctx, r.Ref, join)
	if errors.Is(err, errMissing) && r.Ref.ID == 0 {
		if err = c.create(ctx, r.Ref, r.Config, r.Start, r.Owner); err == nil {
			err = c.with(ctx, r.Ref, join)
		}
	}
	if err != nil {
		return api.Pulled{}, err
	}
	s.await(ctx, w)
	if w.err != nil || len(w.pulled.Deliveries) == 0 && r.Wait != 0 {
		return w.pulled, w.err
	}
	// A node that was paused must not deliver what its successor has acknowledged as done.
	if err := errors.Join(c.term.Confirm(ctx), ctx.Err()); err != nil {
		s.takeBack(w.pulled.Deliveries)
		return api.Pulled{}, err
	}
	return w.pulled, nil
}

// await returns once the waiter has its reply.
func (s *subscription) await(ctx context.Context, w *waiter) {
	wait := w.request.Wait
	if wait == 0 {
		wait = api.PullWaitMax
	}
	timeout := time.NewTimer(wait)
	defer timeout.Stop()
	select {
	case <-w.done:
		return
	case <-ctx.Done():
	case <-timeout.C:
	}
	s.locked(func() {
		if !slices.Contains(s.waiters, w) {
			return
		}
		err := context.Cause(ctx)
		if err == nil && w.request.Wait == 0 {
			err = fmt.Errorf("%w: %v is still reading its source", api.ErrUnavailable, s.ref())
		}
		s.reply(w, api.Pulled{Waiting: s.waitingFor()}, err)
	})
	<-w.done // otherwise stop has replied, or is about to
}

func (s *subscription) reply(w *waiter, pulled api.Pulled, err error) {
	i := slices.Index(s.waiters, w)
	s.waiters = slices.Delete(s.waiters, i, i+1)
	s.pulledAt = now()
	pulled.ID = s.id
	pulled.Pending = uint64(s.pending)
	pulled.Finished = s.closed && s.pending == 0
	w.pulled = pulled
	w.err = err
	close(w.done)
}

// serveWaiters replies to the calls in the order of their arrival.
func (s *subscription) serveWaiters(t fragment.Micros) {
	if t < s.resumeAt {
		return
	}
	for s.ready.len > 0 || s.hasSuspectDue(t) {
		i := slices.IndexFunc(s.waiters, func(w *waiter) bool { return w.mustRepeatAt == 0 || t < w.mustRepeatAt })
		if i < 0 {
			s.askToRepeat(t)
			break
		}
		w := s.waiters[i]
		if deliveries := s.deliver(w.request, t); len(deliveries) > 0 {
			s.repeatsDue = 0
			s.reply(w, api.Pulled{Deliveries: deliveries}, nil)
		}
	}
	sendsLetters := (s.dead.len > 0 || s.sendingLetters) && s.lettersErr == nil
	busy := s.cold.len+s.loading.len+s.suspects.queue.len > 0 || sendsLetters
	finished := s.closed && len(s.units) == 0
	for i := len(s.waiters) - 1; i >= 0; i-- {
		switch w := s.waiters[i]; {
		case finished:
			s.reply(w, api.Pulled{}, nil)
		case w.check == 0 || busy:
		case s.checked >= w.check || s.isHeldUp():
			s.reply(w, api.Pulled{Waiting: s.waitingFor()}, nil)
		case s.readErr != nil:
			s.reply(w, api.Pulled{}, s.readErr)
		default:
			s.wanted = max(s.wanted, w.check)
		}
	}
}

// askToRepeat ends as many calls as there are units for.
func (s *subscription) askToRepeat(t fragment.Micros) {
	if t < s.repeatsDue || len(s.waiters) == 0 {
		return
	}
	s.repeatsDue = t + micros(repeatPatience)
	for units := max(s.ready.len, 1); units > 0 && len(s.waiters) > 0; units-- {
		s.reply(s.waiters[0], api.Pulled{}, nil)
	}
}

// deliver leases a suspect, or runs of the ready units.
func (s *subscription) deliver(r api.PullRequest, t fragment.Micros) (deliveries []api.Delivery) {
	if s.hasSuspectDue(t) {
		return []api.Delivery{s.leaseSuspect(r.Lease, t)}
	}
	deliveries = make([]api.Delivery, 0, min(s.ready.len, r.Entries))
	entries, bytes := 0, 0
	var log fragment.LogID
	var name string
	for u := s.ready.first; u != nil && entries < r.Entries; u = s.ready.first {
		if u.id.log != log {
			l := s.c.logOf(u.id.log)
			if l == nil {
				s.dropLog(u.id.log)
				return deliveries
			}
			log, name = l.ID, l.Name
		}
		most := min(r.Run, r.Entries-entries, len(u.cached))
		if u.failure.attempts > 0 || u.singleBelow != 0 {
			most = 1
		}
		bytes += receiptCharsMax/2 + len(name)
		n := 0
		for ; n < most && !s.isBehindGap(u, u.cached[n].LSN); n++ {
			bytes += sizeOf(&u.cached[n])
			if bytes > pullBytes && entries+n > 0 {
				break
			}
		}
		if n == 0 {
			break
		}
		entries += n
		deliveries = append(deliveries, s.leaseRun(u, n, name, r.Lease, t))
	}
	return deliveries
}

func (s *subscription) leaseRun(u *unit, n int, logName string, duration time.Duration, t fragment.Micros) api.Delivery {
	run := u.cached[:n:n]
	s.complete(u, run[0].LSN) // markers may lie before it, and a failure must be about the first entry
	s.c.serial++
	u.lease = lease{term: s.c.nonce, serial: s.c.serial, to: run[n-1].LSN + 1, duration: duration}
	u.due = t + micros(duration)
	s.touchUnit(u)
	s.schedule(u)
	s.c.storeSoon()
	s.c.counts.delivered.Add(float64(n))
	r := receipt{subscription: s.id, epoch: s.epoch, unit: u.id, from: run[0].LSN, attempt: u.failure.attempts + 1, lease: u.lease}
	return api.Delivery{Receipt: r.encode(), Log: logName, LogID: u.id.log, Attempt: r.attempt, Entries: run}
}

// takeBack ends the leases of deliveries that no worker has got.
func (s *subscription) takeBack(deliveries []api.Delivery) {
	s.locked(func() {
		for _, d := range deliveries {
			if r, err := decodeReceipt(d.Receipt); err == nil {
				s.answer(r, api.Answer{Outcome: api.OutcomeRelease})
			}
		}
	})
}
