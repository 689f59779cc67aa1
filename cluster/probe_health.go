package cluster

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
)

// A node reports with its renewals when something keeps it waiting. That alone proves nothing: the
// store may be slow for all, or the node may just be busy. So the leader has a few other nodes, the
// witnesses, and then the suspects make the same check. A suspect is sick if it fails two such rounds
// in a row, with at least twice the time that the witnesses took. A cluster without a suspect makes no check.

const (
	// witnessesNeeded is how many nodes must be quick, unless fewer others run. They need no vote,
	// because the seal makes a wrong takeover safe.
	witnessesNeeded = 2
	// witnessesAsked allows for one that is not. With more, a store that fails at random would too
	// often leave enough of them quick.
	witnessesAsked = 3
)

// healthWatch is the state of watchHealth within one term.
type healthWatch struct {
	*prober
	term   uint64
	next   time.Time               // no round begins before
	failed map[string]health.Cause // the suspects that failed the last round

	pace  health.Pace          // of the rounds that check the bucket
	paced map[string]pacedNode // the subjects of those rounds, by identity
}

type pacedNode struct {
	sick bool
	seen time.Time // when it was last a subject
}

// subject is a node that a round checks.
type subject struct {
	node   *fsm.Node
	sick   bool // otherwise it is a suspect
	bucket bool // its bucket is in question

	answered bool
	check    health.Check
}

// suspicion returns the cause for which this member asks for a check, or 0. A delay that load explains is checked ever
// more rarely. If the link then hangs or crawls, load explains it no longer.
func (p *prober) suspicion(d health.Delays) health.Cause {
	if p.passes.Due(time.Now()) {
		d.Bucket = max(d.Bucket, d.BucketLoaded)
	}
	return d.Suspicion(p.limits)
}

// checkSelf makes a check that the leader has asked for.
func (p *prober) checkSelf(ctx context.Context, bucketLimit time.Duration) health.Check {
	c := p.checker.Run(ctx, p.sensors, p.limits, bucketLimit)
	switch {
	case c.Fault == health.Bucket:
		p.passes.Reset()
	case bucketLimit > 0 && ctx.Err() == nil:
		p.passes.Checked(time.Now())
	}
	return c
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
			w = healthWatch{prober: p, term: term, paced: make(map[string]pacedNode)}
		}
		w.stepAsideIfSick()
		if subjects := w.due(w.review()); len(subjects) > 0 && !time.Now().Before(w.next) {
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
		m.logger.Warn("a sick node gets logs again, because too few other nodes can take them", "node", identity)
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
		// A node that loses only some requests does not report a delay with every renewal.
		suspicion := cmp.Or(status.report.Suspicion, w.failed[identity])
		if suspicion != 0 || overdue {
			subjects = append(subjects, &subject{node: n, bucket: suspicion == health.Bucket})
		}
	}
	return subjects
}

// due leaves out the subjects whose bucket is in question, while the same ones have long been checked without news.
func (w *healthWatch) due(subjects []*subject) []*subject {
	now := time.Now()
	for _, s := range subjects {
		if !s.bucket {
			continue
		}
		if before, known := w.paced[s.node.Identity]; !known || before.sick != s.sick {
			w.pace.Reset()
		}
		w.paced[s.node.Identity] = pacedNode{sick: s.sick, seen: now}
	}
	for identity, n := range w.paced {
		if now.Sub(n.seen) > w.limits.BucketLimitMax() { // the store may work again
			delete(w.paced, identity)
			w.pace.Reset()
		}
	}
	if len(w.failed) > 0 || w.pace.Due(now) {
		return subjects
	}
	return slices.DeleteFunc(subjects, func(s *subject) bool { return s.bucket })
}

// round checks the subjects, and records the results.
func (w *healthWatch) round(subjects []*subject) {
	began := time.Now()
	var witnesses map[string]health.Check
	bucket := slices.ContainsFunc(subjects, func(s *subject) bool { return s.bucket })
	if bucket || slices.ContainsFunc(subjects, func(s *subject) bool { return !s.sick }) {
		witnesses = w.witnesses(subjects, bucket)
	}
	if witnesses == nil {
		subjects = slices.DeleteFunc(subjects, func(s *subject) bool { return !s.sick })
	}
	compared := slices.Collect(maps.Values(witnesses))
	limit := w.limits.BucketLimit(compared)
	var wg sync.WaitGroup
	for _, s := range subjects {
		if s.check, s.answered = witnesses[s.node.Identity]; !s.answered {
			wg.Go(func() { w.check(s, limit) })
		}
	}
	wg.Wait()
	// While the store is slow for all, suspects pass and yet keep reporting.
	slowForAll := slices.ContainsFunc(compared, func(c health.Check) bool { return c.Bucket >= w.limits.Bucket })
	if !slowForAll && slices.ContainsFunc(subjects, func(s *subject) bool { return s.bucket && !s.sick && s.check.Fault == 0 }) {
		w.pace.Reset() // only the suspect can tell when it gets worse, so it sets its own pace
	} else if bucket {
		w.pace.Checked(time.Now())
	}

	failedBefore := w.failed
	if began.Sub(w.next) > w.limits.Stall {
		failedBefore = nil // the rounds are not in a row
	}
	w.failed = make(map[string]health.Cause)
	_ = w.m.leaseTable.inTerm(w.term, func() error { // the next leader checks for itself
		for _, s := range subjects {
			w.recordLocked(s, failedBefore[s.node.Identity] != 0)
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

// witnesses returns the checks of enough quick nodes by identity, or nil if there are too few.
func (w *healthWatch) witnesses(subjects []*subject, bucket bool) map[string]health.Check {
	r := health.ProbeRequest{Check: true}
	if bucket {
		r.BucketLimit = w.limits.BucketLimitMax()
	}
	live := w.liveNodes(subjects)
	needed := max(min(witnessesNeeded, len(live)-1), 1)
	ctx, cancel := context.WithTimeout(w.m.life, r.BucketLimit+w.limits.Bucket)
	defer cancel()
	quick := func(f health.Finding) bool { return w.limits.Witnesses(f.Check) }
	found := w.gather(ctx, live[:min(witnessesAsked, len(live))], r, quick, needed, true)
	if found == nil {
		return nil
	}
	checks := make(map[string]health.Check, len(found))
	for identity, f := range found {
		checks[identity] = f.Check
	}
	return checks
}

// liveNodes returns the identities of the live nodes, the likeliest witnesses first. The order of equal ones varies, so
// an idle node that does not know of its own fault cannot spoil every round.
func (w *healthWatch) liveNodes(subjects []*subject) (live []string) {
	t := w.m.leaseTable
	t.mu.Lock()
	defer t.mu.Unlock()
	for identity := range t.nodes {
		if t.aliveLocked(identity, t.clock.now().mono) {
			live = append(live, identity)
		}
	}
	doubt := make(map[string]int, len(subjects))
	for _, s := range subjects {
		identity := s.node.Identity
		doubt[identity] = 1
		if w.failed[identity] != 0 || t.verdicts.Failing(identity) {
			doubt[identity] = 2
		}
	}
	rand.Shuffle(len(live), func(i, j int) { live[i], live[j] = live[j], live[i] })
	slices.SortStableFunc(live, func(a, b string) int { return cmp.Compare(doubt[a], doubt[b]) })
	return live
}

// check has a subject check itself.
func (w *healthWatch) check(s *subject, bucketLimit time.Duration) {
	r := health.ProbeRequest{Check: true}
	timeout := w.limits.Bucket
	if s.bucket {
		r.BucketLimit = bucketLimit
		timeout += max(bucketLimit, w.limits.BucketLimitMax())
	}
	ctx, cancel := context.WithTimeout(w.m.life, timeout)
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
	case cause == health.Bucket && !s.check.Quick: // only writes that were stored show that the fault is over
		t.verdicts.Doubt(identity)
	case cause != 0:
		if t.verdicts.Pass(identity, time.Now()) {
			w.m.logger.Info("a node is well again, and gets logs", "node", identity)
			w.m.renewer.renewNow()
		}
	case s.check.Fault == 0:
	case !failedBefore:
		w.failed[identity] = s.check.Fault
	case t.canSpareLocked(identity):
		w.markSickLocked(s.node, s.check.Fault)
	}
}
