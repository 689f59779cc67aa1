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

// takeoverLeases is for how many lease durations a call whose outcome is unknown waits for
// its writer to be taken over: an election, a lease, and the sealing.
const takeoverLeases = 3

// untilTakeover makes a call to the node at addr. A repeatable call ends with api.ErrMoved
// once that node's chains are sealed. Otherwise a paused node would hold it until the
// connection times out, long after another node has taken over.
func (s *Router) untilTakeover(ctx context.Context, addr string, repeatable bool, call func(context.Context) error) error {
	if !repeatable {
		return call(ctx)
	}
	chains := s.unsealedAt(addr)
	if len(chains) == 0 {
		return call(ctx)
	}
	calling, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel(nil)
	watching.Go(func() {
		for calling.Err() == nil {
			changed := s.meta.Changed()
			left := s.unsealedAt(addr)
			if !slices.ContainsFunc(chains, func(e fragment.Epoch) bool { return slices.Contains(left, e) }) {
				cancel(api.ErrMoved)
			}
			select {
			case <-changed:
			case <-calling.Done():
			}
		}
	})
	err := call(calling)
	if errors.Is(err, api.ErrUncertain) { // the connection broke: the node has probably died
		select {
		case <-calling.Done():
		case <-s.cfg.Draining.Done():
		case <-time.After(takeoverLeases * s.cfg.LeaseTTL):
		}
	}
	unanswered := errors.Is(err, api.ErrUncertain) || errors.Is(err, api.ErrUnavailable) || errors.Is(err, context.Canceled)
	if unanswered && errors.Is(context.Cause(calling), api.ErrMoved) {
		return fmt.Errorf("%w: the node at %s was taken over", api.ErrMoved, addr)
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

// hasLog reports whether this node's metadata have a log.
func (s *Router) hasLog(log fragment.LogID) (ok bool) {
	s.meta.View(func(m *fsm.State) { _, ok = m.Log(log) })
	return ok
}
