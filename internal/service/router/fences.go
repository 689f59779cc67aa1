package router

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// fenceWait bounds each wait of a check that needs no confirmation. One slow log or node then does not keep
// a client from learning of its other Writers.
const fenceWait = 400 * time.Millisecond

// CheckFences implements logservice.FenceChecker. Every node's metadata have the logs and their generations. Only a log's
// writer has the epochs of its producers.
func (s *Router) CheckFences(ctx context.Context, claims []logservice.Claim, confirm bool) (logservice.ClaimResults, error) {
	logs, err := s.AwaitLocal(ctx)
	if err != nil {
		return logservice.ClaimResults{}, err
	}
	if err := logs.Err(); err != nil {
		return logservice.ClaimResults{}, fmt.Errorf("%w: the node has failed: %w", api.ErrClosed, err)
	}
	if confirm {
		return s.confirmFences(ctx, logs, claims)
	}
	if err := s.requireRecent(ctx); err != nil {
		return logservice.ClaimResults{}, err
	}
	limited, cancel := context.WithTimeout(ctx, fenceWait)
	defer cancel()
	result := s.checkClaims(limited, logs, claims, false)

	var doubtful logservice.ClaimSubset
	for i, err := range result.Errors {
		if logservice.ClaimMayLag(err) {
			doubtful.Add(i, claims[i])
		}
	}
	if len(doubtful.Claims) > 0 {
		ctx, cancel := context.WithTimeout(ctx, 2*fenceWait)
		defer cancel()
		confirmed, err := s.confirmFences(ctx, logs, doubtful.Claims)
		doubtful.Answer(result.Errors, confirmed, err)
	}
	return result, nil
}

// requireRecent fails at a node that is cut off from the leader, so that the client asks another.
func (s *Router) requireRecent(ctx context.Context) error {
	if age, known := s.meta.Ages(s.meta.Identity()); s.single() || known && age <= s.cfg.LeaseTTL {
		return nil
	}
	return s.confirmWithin(ctx, fenceWait)
}

func (s *Router) confirmWithin(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if err := s.meta.Confirm(ctx); err != nil {
		return logservice.ClaimUnanswered(fmt.Errorf("ask the leader: %w", err))
	}
	return nil
}

func (s *Router) confirmFences(ctx context.Context, logs *wal.Service, claims []logservice.Claim) (logservice.ClaimResults, error) {
	if err := s.confirmWithin(ctx, leaderTimeout); err != nil {
		return logservice.ClaimResults{}, err
	}
	return s.checkClaims(ctx, logs, claims, true), nil
}

// checkClaims makes at most one call to each other node.
func (s *Router) checkClaims(ctx context.Context, logs *wal.Service, claims []logservice.Claim, confirmed bool) logservice.ClaimResults {
	failures := make([]error, len(claims))
	var local []int
	remote := map[string]*logservice.ClaimSubset{}
	for i, c := range claims {
		failures[i] = s.checkGeneration(c)
		if failures[i] != nil || c.Producer == 0 {
			continue
		}
		identity, addr := s.OwnerOf(c.Log)
		if addr == "" || identity == s.meta.Identity() || s.single() || rpc.Forwarded(ctx) {
			local = append(local, i)
			continue
		}
		if remote[addr] == nil {
			remote[addr] = &logservice.ClaimSubset{}
		}
		remote[addr].Add(i, c)
	}
	var forwarding sync.WaitGroup
	for addr, subset := range remote {
		forwarding.Go(func() {
			result, err := s.checkClaimsAt(ctx, addr, subset.Claims, confirmed)
			subset.Answer(failures, result, err)
		})
	}
	for _, i := range local {
		failures[i] = logs.CheckProducer(ctx, claims[i], confirmed)
	}
	forwarding.Wait()
	return logservice.ClaimResults{Errors: failures, Incarnation: s.incarnation}
}

func (s *Router) checkClaimsAt(ctx context.Context, addr string, claims []logservice.Claim, confirm bool) (result logservice.ClaimResults, err error) {
	err = s.untilTakeover(ctx, claims[0].Log, addr, true, func(ctx context.Context) error {
		writer, err := s.remotes.at(ctx, addr)
		if err == nil {
			result, err = writer.CheckFences(ctx, claims, confirm)
		}
		return err
	})
	return result, err
}

func (s *Router) checkGeneration(c logservice.Claim) (err error) {
	s.meta.View(func(m *fsm.State) {
		switch l, ok := m.Log(c.Log); {
		case ok:
			err = c.CheckGeneration(l.Generation)
		case c.Log != 0 && c.Log <= m.HighestLog():
			err = fmt.Errorf("log %d: %w", c.Log, api.ErrDeleted)
		default:
			err = fmt.Errorf("log %d: %w", c.Log, api.ErrNotFound)
		}
	})
	return err
}
