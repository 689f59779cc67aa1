package coordinator

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/auth"
	"github.com/wpd-io/wpd/internal/router/logcall"
	"github.com/wpd-io/wpd/internal/txn"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/api"
)

// atomicTimeout is that of an atomic append's transaction.
const atomicTimeout = callPatience

// AppendAtomic implements api.Transactions. The id's coordinator is the producer.
func (s *Service) AppendAtomic(ctx context.Context, r api.AtomicRequest) ([]api.Ack, error) {
	if _, err := txn.CheckAtomic(r); err != nil {
		return nil, err
	}
	token := auth.From(ctx).Creator()
	ctx, cancel := s.outgoing(ctx, 2*atomicTimeout)
	defer cancel()
	if _, err := s.Locate(ctx, r.ID); err != nil {
		return nil, err
	}
	given := r.Parts // a retry may have them in another order
	r.Parts = slices.SortedFunc(slices.Values(given), func(a, b api.AtomicPart) int { return cmp.Compare(a.Log, b.Log) })
	a, err := s.callShard(ctx, ShardOf(r.ID), &peerv1.TransactRequest{Token: token, Call: &peerv1.TransactRequest_Append{Append: rpc.AtomicTo(r)}})
	if logcall.RepeatablePost.Retries(err) {
		err = txn.AfterDoubt(err)
	}
	if err != nil {
		return nil, err
	}
	sorted := rpc.AtomicAcksFrom(a.GetAppended())
	acks := make([]api.Ack, len(given))
	for i, p := range given {
		acks[i] = sorted[slices.IndexFunc(r.Parts, func(q api.AtomicPart) bool { return q.Log == p.Log })]
	}
	return acks, nil
}

// digest tells a retry from another request with the same sequence. The conditions do not count: a retry
// may have newer ones. It also returns the names of the logs.
func (s *Service) digest(ctx context.Context, r api.AtomicRequest) (_ uint64, names []string, _ error) {
	all := sha256.New()
	for _, p := range r.Parts {
		l, err := s.findLog(ctx, p.Log)
		if err != nil {
			return 0, nil, err
		}
		if fsm.Internal(l.Name) {
			return 0, nil, fmt.Errorf("log %d: %w", p.Log, api.ErrNotFound)
		}
		part := sha256.New()
		for _, e := range p.Entries {
			fmt.Fprintf(part, "%d,%d:", len(e.Headers), len(e.Data))
			part.Write(e.Data)
			for _, h := range e.Headers {
				fmt.Fprintf(part, "%d,%d:%s%s", len(h.Key), len(h.Value), h.Key, h.Value)
			}
		}
		hidden, err := s.cfg.Digest(ctx, p.Log, fmt.Sprintf("%x", part.Sum(nil)))
		if err != nil {
			return 0, nil, err
		}
		fmt.Fprintf(all, "%d:%s;", uint64(p.Log), hidden)
		names = append(names, l.Name)
	}
	return binary.LittleEndian.Uint64(all.Sum(nil)), names, nil
}

// appendHere is AppendAtomic at the coordinator.
func (s *Service) appendHere(ctx context.Context, r api.AtomicRequest, token string) (acks []api.Ack, _ error) {
	digest, names, digestErr := s.digest(ctx, r)
	if errors.Is(digestErr, api.ErrUnavailable) {
		return nil, &api.BusyError{What: digestErr.Error()}
	}
	err := s.atCoordinator(ctx, r.ID, func(c *coordinator, t *transaction) error {
		return c.holdGate(ctx, t, &t.appendGate, func() error {
			var committed bool
			var p txn.Producer
			err := c.exclusively(ctx, t, func() (err error) {
				committed, err = t.row.checkAppend(r, digest, digestErr)
				if err != nil || committed {
					return err
				}
				p, err = c.beginAppend(ctx, t, r, token)
				return err
			})
			if err != nil {
				return err
			}
			if !committed {
				if err := c.finishAppend(ctx, t, p, r, digest, names); err != nil {
					return err
				}
			}
			// The commit holds without its markers. They only let the caller's next read see it at once.
			acks = t.row.acks
			c.awaitDeliveryBriefly(ctx, t)
			return nil
		})
	})
	return acks, err
}

// checkAppend reports whether a request repeats the id's last committed one, or returns why it cannot be the next.
// digestErr says why the request has no digest, for example because one of its logs is deleted.
func (r *row) checkAppend(q api.AtomicRequest, digest uint64, digestErr error) (committed bool, _ error) {
	if r.exists() && !r.atomic {
		return false, fmt.Errorf("%w: the id %q belongs to a Kafka producer", api.ErrInvalid, q.ID)
	}
	if r.acks == nil || q.Sequence > r.sequence {
		return false, digestErr
	}
	sameSequence := q.Sequence == r.sequence
	switch {
	case sameSequence && digestErr != nil:
		return false, fmt.Errorf("%w: sequence %d of %q was committed, but cannot be compared: %v", api.ErrStored, q.Sequence, q.ID, digestErr)
	case sameSequence && digest == r.digest:
		return true, nil
	}
	return false, &api.SequenceError{Have: q.Sequence, Last: r.sequence, Conflict: sameSequence}
}

// beginAppend opens a transaction under an epoch that no earlier attempt has used.
func (c *coordinator) beginAppend(ctx context.Context, t *transaction, r api.AtomicRequest, token string) (txn.Producer, error) {
	var logs []fragment.LogID
	for _, p := range r.Parts {
		logs = append(logs, p.Log)
	}
	isNew := !t.row.exists()
	if isNew || t.open.inherited || t.isOpen() {
		next := c.withNextEpoch(t.row)
		if isNew {
			next.atomic = true
			next.token = token
			next.timeout = atomicTimeout
			next.participants = union(logs)
		}
		if err := c.replaceProducer(ctx, t, next, byProducer); err != nil {
			return txn.Producer{}, err
		}
	}
	if err := c.awaitDelivery(ctx, t); err != nil {
		return txn.Producer{}, err
	}
	return t.row.producer, c.registerParticipants(ctx, t, logs, false)
}

// finishAppend writes the parts. It commits if all are stored, and aborts otherwise.
func (c *coordinator) finishAppend(ctx context.Context, t *transaction, p txn.Producer, r api.AtomicRequest, digest uint64, names []string) error {
	acks, failed := c.stageParts(ctx, p, r, names)
	commit := failed == nil
	err := c.exclusively(c.ctx, t, func() error {
		if t.row.producer != p {
			return &api.BusyError{What: "the atomic append was aborted by " + causeNames[t.row.last.cause]}
		}
		next := c.withNextEpoch(t.row)
		if commit {
			next.sequence = r.Sequence
			next.digest = digest
			next.acks = acks
		}
		return c.decide(c.ctx, t, next, commit, byClient)
	})
	if err != nil || commit {
		return err
	}
	if logcall.RepeatablePost.Retries(failed) {
		return &api.BusyError{What: fmt.Sprintf("the atomic append was aborted: %v", failed)}
	}
	c.awaitDeliveryBriefly(ctx, t) // so that the caller finds the tails for its next attempt
	return failed
}

// stageParts writes all parts at once, and returns the error of the first that has failed. It releases mu meanwhile.
func (c *coordinator) stageParts(ctx context.Context, p txn.Producer, r api.AtomicRequest, names []string) ([]api.Ack, error) {
	c.mu.Unlock()
	defer c.mu.Lock()
	ctx, cancel := context.WithTimeout(ctx, atomicTimeout)
	defer cancel()
	acks := make([]api.Ack, len(r.Parts))
	failures := make([]error, len(r.Parts))
	var wg sync.WaitGroup
	for i, part := range rpc.AtomicTo(r).Parts {
		wg.Go(func() {
			a, err := c.service.callWriter(ctx, r.Parts[i].Log, &peerv1.TransactRequest{
				Id: r.ID, Producer: p.ID, Epoch: int32(p.Epoch), Call: &peerv1.TransactRequest_Stage{Stage: part},
			})
			if err != nil {
				failures[i] = fmt.Errorf("log %s: %w", names[i], err)
			}
			copy(acks[i:i+1], rpc.AtomicAcksFrom(a.GetAppended()))
		})
	}
	wg.Wait()
	return acks, cmp.Or(failures...)
}
