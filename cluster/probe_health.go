package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/membership/health"
)

// A node reports with its renewals when something keeps it waiting. That alone proves nothing: the
// store may be slow for all, or the node may just be busy. So the leader has the voters and then
// the suspects make the same small check. A suspect is sick if it fails two such rounds in a row in
// which a majority of the voters is quick. A cluster without a suspect makes no check.

// healthWatch is the state of watchHealth within one term.
type healthWatch struct {
	*prober
	term   uint64
	next   time.Time       // no round begins before
	failed map[string]bool // the suspects that failed the last round
}

// subject is a node that a round checks.
type subject struct {
	node   *fsm.Node
	sick   bool // otherwise it is a suspect
	bucket bool // its bucket is in question

	answered bool
	check    health.Check
}

// watchHealth checks suspects and sick nodes whenever this member leads. It runs until the member
// closes or fails.
func (p *prober) watchHealth() {
	m := p.m
	w := healthWatch{prober: p}
	for retry.Sleep(m.life, p.limits.Bucket/4) == nil && m.Err() == nil {
		if !m.leads() || m.config.NoEarlyVerdicts {
			continue
		}
		ctx, cancel := context.WithTimeout(m.life, m.config.TTL)
		term, err := m.leadingTerm(ctx)
		cancel()
		if err != nil {
			continue // the next tick tries again
		}
		if term != w.term {
			w = healthWatch{prober: p, term: term}
		}
		w.stepAsideIfSick()
		if subjects := w.review(); len(subjects) > 0 && !time.Now().Before(w.next) {
			w.round(subjects)
		}
	}
}

// stepAsideIfSick gives up leadership once the followers have had time to hear of the verdict.
func (w *healthWatch) stepAsideIfSick() {
	v, sick := ownVerdict(w.m)
	if sick && time.Since(v.Since).Abs() >= 2*w.m.config.Renew {
		w.m.stepAside("this leader is sick")
	}
}

// review reviews the verdicts, and returns the nodes to check.
func (w *healthWatch) review() (subjects []*subject) {
	m, t := w.m, w.m.leaseTable
	var lifted []string
	_ = t.inTerm(w.term, func() error { // after the term there is nothing to check
		lifted = t.reviewVerdictsLocked(m.group.roster.all())
		subjects = w.subjectsLocked()
		return nil
	})
	for _, identity := range lifted {
		m.logger.Warn("a sick node gets logs again, because no other node can take them", "node", identity)
	}
	return subjects
}

// subjectsLocked returns the sick nodes and the suspects.
func (w *healthWatch) subjectsLocked() (subjects []*subject) {
	t := w.m.leaseTable
	now := t.clock.now().mono
	on := w.givesVerdicts()
	for identity, n := range w.m.group.roster.all() {
		if cause := t.verdicts.Cause(identity, n.Boot); cause != 0 {
			subjects = append(subjects, &subject{node: n, sick: true, bucket: cause == health.Bucket})
			continue
		}
		if !on || !t.aliveLocked(identity, now) {
			continue
		}
		status := t.nodes[identity]
		// A node whose state machine hangs cannot even renew its lease.
		overdue := now-status.answered >= w.limits.Stall
		if status.report.Suspicion != 0 || overdue {
			subjects = append(subjects, &subject{node: n, bucket: status.report.Suspicion == health.Bucket})
		}
	}
	return subjects
}

// round checks the subjects, and records the results.
func (w *healthWatch) round(subjects []*subject) {
	began := time.Now()
	var voters []health.Check
	bucket := slices.ContainsFunc(subjects, func(s *subject) bool { return s.bucket })
	if bucket || slices.ContainsFunc(subjects, func(s *subject) bool { return !s.sick }) {
		voters = w.quickVoters(bucket)
	}
	if voters == nil {
		subjects = slices.DeleteFunc(subjects, func(s *subject) bool { return !s.sick })
	}
	var wg sync.WaitGroup
	for _, s := range subjects {
		wg.Go(func() { w.check(s, w.limits.BucketLimit(voters)) })
	}
	wg.Wait()

	failedBefore := w.failed
	if began.Sub(w.next) > w.limits.Stall {
		failedBefore = nil // the rounds are not in a row
	}
	w.failed = make(map[string]bool)
	_ = w.m.leaseTable.inTerm(w.term, func() error { // the next leader checks for itself
		for _, s := range subjects {
			w.recordLocked(s, failedBefore[s.node.Identity])
		}
		return nil
	})
	w.scheduleAfter(began)
}

// scheduleAfter sets the time of the next round. Rounds cost requests, so they are rarer unless a
// verdict is pending.
func (w *healthWatch) scheduleAfter(began time.Time) {
	w.next = time.Now().Add(2 * w.limits.Bucket)
	if len(w.failed) > 0 {
		w.next = time.Now().Add(max(w.limits.Bucket-time.Since(began), 0))
	}
}

// quickVoters returns the checks of a majority of the voters if they are quick, else nil.
func (w *healthWatch) quickVoters(bucket bool) (checks []health.Check) {
	r := health.ProbeRequest{Check: true}
	if bucket {
		r.BucketLimit = w.limits.Bucket
	}
	ctx, cancel := context.WithTimeout(w.m.life, r.BucketLimit+w.limits.Bucket)
	defer cancel()
	for _, f := range w.poll(ctx, r, func(f health.Finding) bool { return f.Check.Quick }, true) {
		checks = append(checks, f.Check)
	}
	return checks
}

// check has a subject check itself.
func (w *healthWatch) check(s *subject, bucketLimit time.Duration) {
	r := health.ProbeRequest{Check: true}
	if s.bucket {
		r.BucketLimit = bucketLimit
	}
	ctx, cancel := context.WithTimeout(w.m.life, r.BucketLimit+w.limits.Bucket)
	defer cancel()
	f, answered := w.ask(ctx, s.node.Identity, r)
	s.check = f.Check
	s.answered = answered
}

// recordLocked draws the conclusion from one check. A suspect that gave no answer is left to the
// probes for silence.
func (w *healthWatch) recordLocked(s *subject, failedBefore bool) {
	t := w.m.leaseTable
	identity := s.node.Identity
	cause := t.verdicts.Cause(identity, s.node.Boot)
	switch {
	case cause != 0 && s.check.Fault != 0:
		w.markSickLocked(s.node, s.check.Fault)
	case cause != 0 && !s.answered && t.aliveLocked(identity, t.clock.now().mono):
		w.markSickLocked(s.node, cause)
	case cause != 0 && !s.answered: // the earlier cause may be over
		w.markSickLocked(s.node, health.Silent)
	case cause != 0:
		if t.verdicts.Pass(identity, time.Now()) {
			w.m.logger.Info("a node is well again, and gets logs", "node", identity)
			w.m.renewer.renewNow()
		}
	case s.check.Fault == 0:
	case !failedBefore:
		w.failed[identity] = true
	case t.canSpareLocked(identity):
		w.markSickLocked(s.node, s.check.Fault)
	}
}
