package cluster

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// renewer renews this node's lease until the member closes: every Config.Renew, and at once
// when the leader or the node's report changes. Renewals run concurrently, so an unanswered
// one delays no other.
type renewer struct {
	m        *Member
	wake     chan struct{} // requests a renewal at once
	slots    chan struct{} // bounds the renewals in flight
	inFlight sync.WaitGroup
	cutOff   atomic.Bool // Renewed.CutOff of the latest answer

	mu       sync.Mutex
	report   func() Report // nil: an empty report
	draining bool
	warned   bool   // it has logged that the clock is off
	refusal  string // the last one that was logged
}

// A renewal times out after one TTL, when its response would be too late to count. So
// TTL/Renew regular renewals can be in flight. renewalsExtra allows for the additional ones
// that changes of the leader trigger.
const renewalsExtra = 6

func newRenewer(m *Member) *renewer {
	most := int(m.config.TTL/m.config.Renew) + renewalsExtra
	return &renewer{m: m, wake: make(chan struct{}, 1), slots: make(chan struct{}, most)}
}

// SetReport sets the function that supplies the Report of each renewal. f is called from one
// of the member's goroutines, and must not block or call the member.
func (m *Member) SetReport(f func() Report) {
	r := m.renewer
	r.mu.Lock()
	r.report = f
	r.mu.Unlock()
	r.renewNow()
}

// SetDraining tells the leader whether to keep logs away from this node. It triggers a renewal
// at once, but does not wait for it.
func (m *Member) SetDraining(draining bool) {
	r := m.renewer
	r.mu.Lock()
	r.draining = draining
	r.mu.Unlock()
	r.renewNow()
}

func (r *renewer) renewNow() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

func (r *renewer) run() {
	ctx, cancel := context.WithCancel(context.Background())
	defer r.inFlight.Wait()
	defer cancel()
	tick := time.NewTicker(r.m.config.Renew)
	defer tick.Stop()
	expiry := time.NewTimer(0)
	defer expiry.Stop()
	for {
		changed := r.m.leadership.wait()
		expiry.Reset(r.m.leaseHolder.untilExpiry())
		select {
		case <-expiry.C:
			r.m.leaseHolder.publish()
			continue
		case <-tick.C:
		case <-changed:
		case <-r.wake:
		case <-r.m.failed:
			return
		case <-r.m.closing:
			return
		}
		r.m.leaseHolder.publish()
		r.checkClock()
		select {
		case r.slots <- struct{}{}:
			r.inFlight.Go(func() {
				defer func() { <-r.slots }()
				r.renew(ctx)
			})
		default:
		}
	}
}

// renew sends one renewal and records the response.
func (r *renewer) renew(ctx context.Context) {
	m := r.m
	ctx, cancel := context.WithTimeout(ctx, m.config.TTL)
	defer cancel()
	if !r.registered() || !m.migrated() {
		return
	}
	number, sent := m.leaseHolder.send()
	renewal := r.renewal(sent)
	var answer Renewed
	err := m.atLeader(ctx, forwardGrace, func() (err error) {
		answer, err = m.ServeRenew(ctx, renewal)
		return err
	}, func(ctx context.Context, leader health.Callee) (err error) {
		answer, err = m.config.Peers.Renew(ctx, leader, renewal)
		return err
	})
	switch {
	case err == nil && answer.Lease != 0 && answer.Lease != m.config.TTL:
		m.fail(&LeaseTTLError{Have: m.config.TTL, Want: answer.Lease})
		return
	case err == nil:
		_, wasSick := ownVerdict(m)
		m.leaseHolder.renewed(number, sent, answer)
		r.noteVerdict(wasSick)
		m.metrics.lease.renewals.WithLabelValues("renewed").Inc()
		m.metrics.lease.renewSecs.Observe((m.leaseHolder.clock.now().mono - sent.mono).Seconds())
		m.leaseHolder.prune(r.sealed)
		r.setCutOff(answer.CutOff)
		if m.await(ctx, answer.Applied) == nil {
			m.leaseHolder.caughtUp(number, sent)
		}
		return
	case errors.Is(err, ErrRefused):
		m.leaseHolder.refused(number)
		r.logRefusal(err.Error())
	default:
		m.logger.Debug("renew the lease", "err", err)
	}
	m.metrics.lease.renewals.WithLabelValues(peerOutcome(err)).Inc()
}

// setCutOff records whether the leader considers this node unreachable, and logs changes.
func (r *renewer) setCutOff(cutOff bool) {
	switch was := r.cutOff.Swap(cutOff); {
	case cutOff && !was:
		r.m.logger.Error("a majority of the voters cannot reach this node's gRPC port: it hands its logs over", "addr", r.m.config.Info.GRPC)
		r.renewNow()
	case was && !cutOff:
		r.m.logger.Info("this node takes logs again: it no longer counts as cut off")
	}
}

// noteVerdict logs a change of the leader's verdict about this node, and tells the leader that it has
// arrived.
func (r *renewer) noteVerdict(wasSick bool) {
	v, sick := ownVerdict(r.m)
	if sick == wasSick {
		return
	}
	if sick {
		r.m.logger.Error("this node is sick, and its logs go to other nodes: "+v.Cause.Symptom(), "cause", v.Cause.String())
	} else {
		r.m.logger.Info("this node takes logs again: it no longer counts as sick")
	}
	r.renewNow()
}

// logRefusal logs why the leader refuses renewals, unless the reason is the same as last time.
func (r *renewer) logRefusal(why string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.refusal != why {
		r.refusal = why
		r.m.logger.Error("the leader does not renew this node's lease", "err", why)
	}
}

// registered reports whether the metadata has this boot. Until then the leader would refuse a
// renewal.
func (r *renewer) registered() bool {
	known := false
	r.m.View(func(s *fsm.State) {
		n, ok := s.Node(r.m.me.Identity)
		known = ok && n.Boot == r.m.boot.Number
	})
	return known
}

func (r *renewer) renewal(sent instant) Renewal {
	m := r.m
	r.mu.Lock()
	report, draining := r.report, r.draining
	r.mu.Unlock()
	x := Renewal{
		Identity: m.me.Identity, Boot: m.boot.Number, Incarnation: m.Incarnation(),
		Applied: m.Applied(), Clock: sent.wall,
	}
	if report != nil {
		x.Report = report()
	}
	x.Report.LogLimit = m.leaseHolder.ownLogLimit
	x.Report.Draining = draining || m.Space() != nil || r.cutOff.Load()
	_, sick := ownVerdict(m)
	x.Report.Unready = report == nil || sick
	if m.prober != nil {
		delays := m.prober.sensors.Delays()
		x.Report.Suspicion = m.prober.suspicion(delays)
		x.Report.BucketFails = delays.BucketStalled >= health.OutageAfter
	}
	if skew, ok := m.ClockSkew(); !ok {
		x.Report.ClockSkew = skew
	}
	return x
}

// sealed reports whether a chain is sealed.
func (r *renewer) sealed(e fragment.Epoch) (sealed bool) {
	r.m.View(func(s *fsm.State) {
		c, ok := s.Chain(e)
		sealed = ok && c.State == fsm.ChainSealed
	})
	return sealed
}

// checkClock updates the skew metric, and logs when the skew crosses ClockSkewMax in either
// direction.
func (r *renewer) checkClock() {
	skew, ok := r.m.ClockSkew()
	r.m.metrics.lease.skew.Set(skew.Seconds())
	r.mu.Lock()
	defer r.mu.Unlock()
	if ok != r.warned {
		return
	}
	r.warned = !ok
	if ok {
		r.m.logger.Info("this node's clock is near the leader's again", "ahead", skew)
		return
	}
	r.m.logger.Error("this node's clock is too far from the leader's: it takes no logs and drops nothing by age until the clock is right",
		"ahead", skew, "limit", ClockSkewMax)
}
