package txncoordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

const (
	// callPatience bounds a call to another node. It outlasts a take-over.
	callPatience = 15 * time.Second
	// endsAtOnce bounds the participants of one call, whose errors must fit a message.
	endsAtOnce = 512
)

// delivery is a decision on its way to the participants.
type delivery struct {
	txn.End
	logs  []fragment.LogID // the participants that may still lack the decision
	began fragment.Micros  // when the decided transaction began; 0: not known
	busy  bool             // the decision is being stored, or an attempt runs
	err   error            // of the last attempt
	done  chan struct{}    // closed when all participants have the decision
}

// awaitDelivery waits until all participants have the id's last decision. Errors: those of await.
func (c *coordinator) awaitDelivery(ctx context.Context, t *transaction) error {
	if t.delivery == nil {
		return nil
	}
	return c.await(ctx, t.delivery.done)
}

// awaitDeliveryBriefly is for a call whose answer does not depend on the markers.
func (c *coordinator) awaitDeliveryBriefly(ctx context.Context, t *transaction) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	_ = c.awaitDelivery(ctx, t) // the outcome is known either way
}

// deliver begins an attempt, unless one runs. If it fails, startDueWork begins the next. When no participant is
// left, the id goes from its Prepare state to the Complete one.
func (c *coordinator) deliver(t *transaction) {
	d := t.delivery
	if d.busy {
		return
	}
	if len(d.logs) == 0 {
		t.delivery = nil
		close(d.done)
		return
	}
	d.busy = c.service.shards.Go(func() {
		answers := c.service.endAll(c.ctx, d.logs, d.End)
		c.service.recordDeletions(c.ctx, d.Decision, d.logs, answers)
		c.mu.Lock()
		defer c.mu.Unlock()
		c.finishAttempt(t, d, answers)
	})
}

// finishAttempt keeps the participants that have failed in the delivery, and adds those that a probe has found to the open transaction.
func (c *coordinator) finishAttempt(t *transaction, d *delivery, answers map[fragment.LogID]endAnswer) {
	warned := d.err != nil
	d.busy = false
	d.logs = nil
	d.err = nil
	for log, answer := range answers {
		switch {
		case answer.err != nil:
			d.logs = append(d.logs, log)
			d.err = fmt.Errorf("log %d: %w", log, answer.err)
		case answer.began != 0:
			c.addParticipant(t, log, answer.began)
		}
	}
	if d.err == nil {
		c.deliver(t)
		return
	}
	if !warned && c.ctx.Err() == nil {
		c.service.cfg.Logger.Warn("cannot write a transaction's marker yet", "id", t.row.id, "err", d.err)
	}
}

// endAnswer is one participant's answer to a delivery.
type endAnswer struct {
	began fragment.Micros // of the open transaction that a probe has found; 0: none
	err   error
}

// endAll takes a decision to participants, with one call for each node. Deleted participants are
// left out of the result.
func (s *Service) endAll(ctx context.Context, logs []fragment.LogID, e txn.End) map[fragment.LogID]endAnswer {
	ctx, cancel := context.WithTimeout(ctx, callPatience)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	answers := make(map[fragment.LogID]endAnswer, len(logs))
	var send func(batch ...uint64)
	send = func(batch ...uint64) {
		wg.Go(func() {
			q := &peerv1.TransactRequest{Producer: e.Probe, Call: &peerv1.TransactRequest_End{End: &peerv1.TxnEnd{Participants: batch, Decision: decisionTo(e.Decision)}}}
			resp, err := s.callWriter(ctx, fragment.LogID(batch[0]), q)
			mu.Lock()
			defer mu.Unlock()
			for i, log := range batch {
				a := endAnswer{err: err}
				if err == nil {
					a = endAnswer{fragment.Micros(resp.Ended[i].GetBeganMicros()), rpc.FromError(resp.Ended[i].GetError())}
				}
				if a.err != nil && len(batch) > 1 {
					send(log) // the call was routed by its first log, and this one may have another writer
				} else if !errors.Is(a.err, api.ErrNotFound) {
					answers[fragment.LogID(log)] = a
				}
			}
		})
	}
	byNode := map[string][]uint64{}
	for _, log := range logs {
		if writer, _ := s.cfg.Router.OwnerOf(log); writer != "" {
			byNode[writer] = append(byNode[writer], uint64(log))
		} else {
			send(uint64(log))
		}
	}
	for _, all := range byNode {
		for batch := range slices.Chunk(all, endsAtOnce) {
			send(batch...)
		}
	}
	wg.Wait()
	return answers
}

// endHere applies a decision at participants of this node.
func (s *Service) endHere(ctx context.Context, logs []uint64, e txn.End) ([]*peerv1.TxnEnded, error) {
	all := make([]*peerv1.TxnEnded, len(logs))
	failures := make([]error, len(logs))
	var wg sync.WaitGroup
	for i, log := range logs {
		wg.Go(func() {
			began, err := s.endOne(ctx, fragment.LogID(log), e)
			all[i] = &peerv1.TxnEnded{BeganMicros: int64(began), Error: rpc.ToError(err)}
			failures[i] = err
		})
	}
	wg.Wait()
	if len(logs) == 1 {
		return all, failures[0]
	}
	return all, nil
}

func (s *Service) endOne(ctx context.Context, log fragment.LogID, e txn.End) (fragment.Micros, error) {
	l, err := s.findLog(ctx, log)
	if err != nil {
		return 0, err
	}
	if strings.HasPrefix(l.Name, fsm.GroupLogsPrefix) {
		return s.cfg.Groups.End(ctx, log, e)
	}
	return s.cfg.Router.Participant().End(ctx, log, e)
}
