package router

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// takeoverLeases is for how many lease durations a call whose outcome is unknown waits for
	// its writer to be taken over: an election, a lease, and the sealing.
	takeoverLeases = 3
	// recheckEvery is the interval of the checks that no change of the metadata announces.
	recheckEvery = 100 * time.Millisecond
)

// destination is the node that a call or batch of a log was sent to. One goroutine at a time may use it.
type destination struct {
	router *Router
	log    fragment.LogID
	addr   string
	open   []fragment.Epoch // chains of the node that were open while the call was in flight
	sent   time.Time
	passed time.Time // when the log was first seen at another node
}

// newDestination notes the node's open chains. If the log is on one, the others do not matter.
func (s *Router) newDestination(log fragment.LogID, addr string) *destination {
	d := &destination{router: s, log: log, addr: addr, sent: time.Now()}
	s.meta.View(func(m *fsm.State) {
		if c, ok := m.Owner(log); ok && addressIn(m, c.Node) == addr {
			d.open = append(d.open, c.Epoch)
			return
		}
		for c := range m.Unsealed() {
			if c.State == fsm.ChainOpen && addressIn(m, c.Node) == addr {
				d.open = append(d.open, c.Epoch)
			}
		}
	})
	return d
}

// check reports whether the node's answer is no longer worth waiting for. That is never so while it writes the log.
// A node that hands a log over, or seals its own chain, answers what it has taken, so it gets routeTimeout for that.
// writes means that only a change of the metadata can change the result.
func (d *destination) check() (lost, writes bool) {
	s := d.router
	elsewhere, takenOver := false, false
	s.meta.View(func(m *fsm.State) {
		c, owned := m.Owner(d.log)
		writes = owned && addressIn(m, c.Node) == d.addr
		if writes {
			d.open = append(d.open[:0], c.Epoch)
			return
		}
		elsewhere = owned
		takenOver = slices.ContainsFunc(d.open, func(e fragment.Epoch) bool {
			c, ok := m.Chain(e)
			return ok && c.State != fsm.ChainOpen && c.Sealer != c.Node
		})
	})
	if writes {
		d.passed = time.Time{}
		return false, true
	}
	if elsewhere && d.passed.IsZero() {
		d.passed = time.Now()
	}
	overdue := elsewhere && time.Since(d.passed) >= routeTimeout
	// The leader may have chosen a node without chains, which then fell silent. Only its verdict tells. This node's
	// copy of the verdicts is older than the leader's choice until the next renewal, a sixth of a lease later.
	renewed := time.Since(d.sent) >= s.cfg.LeaseTTL/5
	return takenOver || overdue || renewed && s.isSickAt(d.addr), false
}

// isSickAt reports whether the node at addr has a verdict, so that it gets no logs.
func (s *Router) isSickAt(addr string) bool {
	for identity := range s.cfg.Verdicts() {
		if s.AddressOf(identity) == addr {
			return true
		}
	}
	return false
}

// await calls check until it reports lost, and returns true then. It returns false once done is closed.
func (s *Router) await(done <-chan struct{}, check func() (lost, stable bool)) bool {
	for {
		changed := s.meta.Changed()
		lost, stable := check()
		if lost {
			return true
		}
		var recheck <-chan time.Time
		if !stable {
			recheck = time.After(recheckEvery)
		}
		select {
		case <-changed:
		case <-recheck:
		case <-done:
			return false
		}
	}
}

// watchRoute is the routeWatch of the router's routes.
func (s *Router) watchRoute(log fragment.LogID, addr string) func() bool {
	d := s.newDestination(log, addr)
	return func() bool {
		lost, _ := d.check()
		return lost
	}
}

// untilTakeover makes a call about a log to the node at addr, and ends it once the cluster takes the log from that
// node. Otherwise a paused node would hold it until the connection times out. A repeatable call then returns
// api.ErrMoved. The node may still carry the call out until its chain is sealed, and the next writer waits for that.
func (s *Router) untilTakeover(ctx context.Context, log fragment.LogID, addr string, repeatable bool, call func(context.Context) error) error {
	chains := s.unsealedAt(addr)
	d := s.newDestination(log, addr)
	// Without a chain, there is no takeover to wait for after a broken connection.
	patient := repeatable && len(chains) > 0
	taken, err := s.callUntil(ctx, patient, call, func() (lost, stable bool) {
		lost, stable = d.check()
		return lost || patient && s.areSealed(chains), stable
	})
	switch {
	case !taken:
		return err
	case repeatable:
		return fmt.Errorf("%w: the node at %s was taken over", api.ErrMoved, addr)
	case errors.Is(err, api.ErrUncertain):
		return fmt.Errorf("%w: the node at %s was taken over before it answered", api.ErrUncertain, addr)
	}
	return fmt.Errorf("%w: the node at %s was taken over", api.ErrUnavailable, addr)
}

// untilSealed makes a repeatable call to the node at addr, and ends it with api.ErrMoved once that node's chains are
// sealed. The node then acknowledges nothing more on them.
func (s *Router) untilSealed(ctx context.Context, addr string, call func(context.Context) error) error {
	chains := s.unsealedAt(addr)
	if len(chains) == 0 {
		return call(ctx)
	}
	sealed, err := s.callUntil(ctx, true, call, func() (lost, stable bool) { return s.areSealed(chains), true })
	if sealed {
		return fmt.Errorf("%w: the node at %s was taken over", api.ErrMoved, addr)
	}
	return err
}

// callUntil makes a call, and cancels it once check reports lost. ended means that it did so, and that the call got no
// answer. If the connection breaks, the node has probably died, and a patient caller waits for check.
func (s *Router) callUntil(ctx context.Context, patient bool, call func(context.Context) error, check func() (lost, stable bool)) (ended bool, err error) {
	calling, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel(nil)
	watching.Go(func() {
		if s.await(calling.Done(), check) {
			cancel(api.ErrMoved)
		}
	})
	err = s.unlessDropped(call(calling))
	if patient && errors.Is(err, api.ErrUncertain) {
		select {
		case <-calling.Done():
		case <-s.cfg.Draining.Done():
		case <-time.After(takeoverLeases * s.cfg.LeaseTTL):
		}
	}
	unanswered := errors.Is(err, api.ErrUncertain) || errors.Is(err, api.ErrUnavailable) || errors.Is(err, context.Canceled)
	return unanswered && errors.Is(context.Cause(calling), api.ErrMoved), err
}

// unlessDropped converts the error of what was not sent because the connection to its node was dropped. api.ErrClosed
// would tell the caller that this node is closing.
func (s *Router) unlessDropped(err error) error {
	if errors.Is(err, api.ErrClosed) && s.cfg.Draining.Err() == nil {
		return fmt.Errorf("%w: not sent: the connection to the log's previous writer was dropped", api.ErrUnavailable)
	}
	return err
}

// unsealedAt returns the unsealed chains of the node that serves at addr.
func (s *Router) unsealedAt(addr string) (chains []fragment.Epoch) {
	s.meta.View(func(m *fsm.State) {
		for c := range m.Unsealed() {
			if addressIn(m, c.Node) == addr {
				chains = append(chains, c.Epoch)
			}
		}
	})
	return chains
}

// areSealed reports whether all the chains are sealed.
func (s *Router) areSealed(chains []fragment.Epoch) (sealed bool) {
	s.meta.View(func(m *fsm.State) {
		sealed = !slices.ContainsFunc(chains, func(e fragment.Epoch) bool {
			c, ok := m.Chain(e)
			return ok && c.State != fsm.ChainSealed
		})
	})
	return sealed
}

// hasLog reports whether this node's metadata have a log.
func (s *Router) hasLog(log fragment.LogID) (ok bool) {
	s.meta.View(func(m *fsm.State) { _, ok = m.Log(log) })
	return ok
}
