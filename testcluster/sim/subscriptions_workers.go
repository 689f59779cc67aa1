package sim

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	leaseMax    = 8 * time.Second
	pullWaitMax = 3 * time.Second
	answerTries = 3  // after which a worker dies
	repeatsFrom = 12 // the latest answers
)

// subscriber has the workers of a subscription, and records all their calls.
type subscriber struct {
	*jobQueues
	ref    api.SubscriptionRef // without its id
	config api.SubscriptionConfig

	mu         sync.Mutex // guards what follows, and the records
	id         uint64
	step       int
	deliveries []*delivery // in the order of their arrival
	answers    []*answer   // in the order in which they were first sent
}

// moment is a point in a subscriber's history. Fake time alone does not order events. The zero value is never.
type moment struct {
	step int
	time time.Duration // since the start of the run
}

// before reports whether both have happened, and m first.
func (m moment) before(other moment) bool { return m.step != 0 && m.step < other.step }

func (m moment) String() string {
	if m.step == 0 {
		return "never"
	}
	return fmt.Sprintf("%.3fs", m.time.Seconds())
}

// now must be called with mu held.
func (s *subscriber) now() moment {
	s.step++
	return moment{s.step, time.Since(s.w.start)}
}

// delivery records what a worker got, and its answers.
type delivery struct {
	api.Delivery
	lease           time.Duration
	term, serial    uint64 // of the coordinator, and of the lease there
	asked, received moment
	answers         []*answer
}

func (d *delivery) job(i int) jobID { return jobID{d.Log, d.Entries[i].LSN} }

// answer records an answer, which may be sent many times.
type answer struct {
	api.Answer
	of   *delivery
	done int // how many entries of the delivery it calls done
	// These say when it was first sent, and when the first reply of each kind arrived.
	sent, accepted, late moment
}

func (d *delivery) newAnswer(outcome api.Outcome, done int) *answer {
	a := &answer{Answer: api.Answer{Receipt: d.Receipt, Outcome: outcome}, of: d, done: done}
	if outcome != api.OutcomeDone && done > 0 {
		a.Next = d.Entries[done].LSN
	}
	if outcome == api.OutcomeRetry {
		a.Error = failureOf(d.job(done))
	}
	return a
}

func failureOf(job jobID) string { return job.String() + " has failed" }

// work pulls until ctx ends. It does not wait for its earlier deliveries.
func (s *subscriber) work(ctx context.Context, rnd *rand.Rand) {
	var handlers sync.WaitGroup
	defer handlers.Wait()
	for sleepUpTo(ctx, rnd, s.pullPause) {
		request := api.PullRequest{
			Entries: 1 + rnd.IntN(12), Run: 1 + rnd.IntN(8), Wait: oneOf(rnd, 0, pullWaitMax/10, pullWaitMax),
			Lease: oneOf(rnd, api.LeaseMin, leaseMax/2, leaseMax),
		}
		_, held, err := s.pull(ctx, s.pickClient(rnd), request)
		s.report(ctx, "pull", err)
		for _, d := range held {
			rnd := splitRand(rnd)
			handlers.Go(func() { s.handle(ctx, rnd, d) })
		}
	}
}

// pickClient often returns the client within a node, which may be cut off or replaced.
func (s *subscriber) pickClient(rnd *rand.Rand) *wpd.Client {
	if up := s.w.pickNode(rnd).Node(); up != nil && rnd.IntN(2) == 0 {
		return up.Client()
	}
	return s.client
}

func (s *subscriber) report(ctx context.Context, call string, err error) {
	if err != nil && ctx.Err() == nil && !excusedEmbedded(err) && !s.awaitsUpgrade(err) {
		s.w.Errorf("%v: %s at %v: %v", s.ref, call, time.Since(s.w.start), err)
	}
}

func (s *subscriber) awaitsUpgrade(err error) bool {
	return s.w.upgrades() && errs.Has[*api.LevelError](err)
}

// handle does with a delivery what an unreliable worker may do.
func (s *subscriber) handle(ctx context.Context, rnd *rand.Rand, d *delivery) {
	switch rnd.IntN(12) {
	case 0: // the worker dies
		return
	case 1, 2: // it stalls, mostly beyond its lease
		sleepUpTo(ctx, rnd, 2*d.lease+leaseMax)
	}
	good := len(d.Entries)
	if poisoned := slices.IndexFunc(d.Entries, s.isPoison); poisoned >= 0 {
		good = poisoned
	}
	done := 0
	for rnd.IntN(3) == 0 && sleepUpTo(ctx, rnd, d.lease/2) {
		done = min(done+rnd.IntN(3), good, len(d.Entries)-1)
		s.answer(ctx, rnd, d.newAnswer(api.OutcomeWorking, done))
	}
	sleepUpTo(ctx, rnd, oneOf(rnd, d.lease/100, d.lease/2))
	outcome := oneOf(rnd, api.OutcomeDone, api.OutcomeDone, api.OutcomeDone, api.OutcomeDone, api.OutcomeRetry, api.OutcomeRelease)
	switch {
	case outcome != api.OutcomeDone:
		done = min(done+rnd.IntN(3), good, len(d.Entries)-1)
	case good < len(d.Entries):
		outcome = api.OutcomeRetry
		done = good
	default:
		done = good
	}
	last := d.newAnswer(outcome, done)
	if outcome == api.OutcomeRetry {
		last.Delay = oneOf(rnd, 0, time.Millisecond, time.Second)
	}
	s.answer(ctx, rnd, last)
}

func (s *subscriber) isPoison(e api.Match) bool {
	return s.config.DeadLetters != "" && bytes.HasSuffix(e.Data, []byte(poison))
}

// answer sends an answer, often together with repeats of earlier ones.
func (s *subscriber) answer(ctx context.Context, rnd *rand.Rand, a *answer) {
	answers := []*answer{a}
	s.mu.Lock()
	recent := s.answers[max(0, len(s.answers)-repeatsFrom):]
	s.mu.Unlock()
	for len(recent) > 0 && rnd.IntN(2) == 0 {
		answers = slices.Insert(answers, rnd.IntN(len(answers)+1), oneOf(rnd, recent...))
	}
	for try := 0; try < answerTries && ctx.Err() == nil; try++ {
		err := s.send(ctx, s.pickClient(rnd), answers)
		if err == nil {
			return
		}
		s.report(ctx, "answer", err)
	}
}

// refWithID must be called with mu held.
func (s *subscriber) refWithID() api.SubscriptionRef {
	ref := s.ref
	ref.ID = s.id
	return ref
}

// pull makes one call, and records its deliveries.
func (s *subscriber) pull(ctx context.Context, client *wpd.Client, r api.PullRequest) (_ api.Pulled, held []*delivery, _ error) {
	ctx, cancel := context.WithTimeout(ctx, r.Wait+callSpan)
	defer cancel()
	s.mu.Lock()
	r.Ref = s.refWithID()
	asked := s.now()
	s.mu.Unlock()
	if r.Ref.ID == 0 {
		r.Config = s.config
	}
	pulled, err := client.Service().Pull(ctx, r)
	if err != nil {
		return pulled, nil, err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.id != 0 && s.id != pulled.ID {
		return pulled, nil, fmt.Errorf("its id has changed from %d to %d", s.id, pulled.ID)
	}
	s.id = pulled.ID
	entries := 0
	for _, got := range pulled.Deliveries {
		d := &delivery{Delivery: got, lease: r.Lease, asked: asked, received: s.now()}
		if d.term, d.serial, err = leaseOf(d.Receipt); err != nil {
			return pulled, nil, err
		}
		n := len(d.Entries)
		if entries += n; n == 0 || n > r.Run || entries > r.Entries || d.Attempt > 1 && n > 1 {
			return pulled, nil, fmt.Errorf("a pull of %d entries in runs of %d got %+v", r.Entries, r.Run, pulled.Deliveries)
		}
		held = append(held, d)
	}
	s.deliveries = append(s.deliveries, held...)
	return pulled, held, nil
}

// send makes one call, and records what became of its answers.
func (s *subscriber) send(ctx context.Context, client *wpd.Client, answers []*answer) error {
	ctx, cancel := context.WithTimeout(ctx, callSpan)
	defer cancel()
	var request []api.Answer
	s.mu.Lock()
	ref := s.refWithID()
	for _, a := range answers {
		request = append(request, a.Answer)
		if a.sent.step == 0 {
			a.sent = s.now()
			a.of.answers = append(a.of.answers, a)
			s.answers = append(s.answers, a)
		}
	}
	s.mu.Unlock()
	late, err := client.Service().Answer(ctx, ref, request)
	if err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	for i, a := range answers {
		reply := &a.accepted
		if slices.Contains(late, i) {
			reply = &a.late
		}
		if reply.step == 0 {
			*reply = s.now()
		}
	}
	return nil
}
