package node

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
func (s *service) untilTakeover(ctx context.Context, addr string, repeatable bool, call func(context.Context) error) error {
	if !repeatable {
		return call(ctx)
	}
	chains := s.n.unsealedAt(addr)
	if len(chains) == 0 {
		return call(ctx)
	}
	calling, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel(nil)
	watching.Go(func() {
		for calling.Err() == nil {
			changed := s.n.member.Changed()
			left := s.n.unsealedAt(addr)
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
		case <-s.n.draining.Done():
		case <-time.After(takeoverLeases * s.n.cfg.Cluster.LeaseTTL):
		}
	}
	unanswered := errors.Is(err, api.ErrUncertain) || errors.Is(err, api.ErrUnavailable) || errors.Is(err, context.Canceled)
	if unanswered && errors.Is(context.Cause(calling), api.ErrMoved) {
		return fmt.Errorf("%w: the node at %s was taken over", api.ErrMoved, addr)
	}
	return err
}

// unsealedAt returns the unsealed chains of the node that serves at addr.
func (n *Node) unsealedAt(addr string) (chains []fragment.Epoch) {
	n.member.View(func(s *fsm.State) {
		for c := range s.Unsealed() {
			if addressIn(s, c.Node) == addr {
				chains = append(chains, c.Epoch)
			}
		}
	})
	return chains
}

// hasLog reports whether this node's metadata have a log.
func (n *Node) hasLog(log fragment.LogID) (ok bool) {
	n.member.View(func(s *fsm.State) { _, ok = s.Log(log) })
	return ok
}
