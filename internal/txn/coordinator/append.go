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
	"time"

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
	ctx, cancel := s.own(ctx, 2*atomicTimeout)
	defer cancel()
	if _, err := s.Locate(ctx, r.ID); err != nil {
		return nil, err
	}
	given := r.Parts // a retry may have them in another order
	r.Parts = slices.SortedFunc(slices.Values(given), func(a, b api.AtomicPart) int { return cmp.Compare(a.Log, b.Log) })
	a, err := s.atShard(ctx, ShardOf(r.ID), &peerv1.TransactRequest{Token: token, Call: &peerv1.TransactRequest_Append{Append: rpc.AtomicTo(r)}})
	if logcall.RepeatablePost.Retries(err) {
		err = txn.AfterDoubt(err)
	}
	if err != nil {
		return nil, err
	}
	sorted, acks := rpc.AtomicAcksFrom(a.GetAppended()), make([]api.Ack, len(given))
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
		l, err := s.find(ctx, p.Log)
		if err != nil {
			return 0, nil, err
		} else if fsm.Internal(l.Name) {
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

func (s *Service) appendHere(ctx context.Context, r api.AtomicRequest, token string) (acks []api.Ack, _ error) {
	digest, names, unknown := s.digest(ctx, r)
	if errors.Is(unknown, api.ErrUnavailable) {
		return nil, &api.BusyError{What: unknown.Error()}
	}
	err := s.with(ctx, r.ID, func(c *coordinator, x *state) error {
		return c.through(ctx, x, &x.appending, func() error {
			var p txn.Producer
			err := c.exclusive(ctx, x, func() (err error) {
				switch old := x.row; {
				case old.producer.ID != 0 && !old.atomic:
					return fmt.Errorf("%w: the id %q belongs to a Kafka producer", api.ErrInvalid, r.ID)
				case old.acks != nil && r.Sequence == old.sequence && unknown != nil:
					return fmt.Errorf("%w: sequence %d of %q was committed, but cannot be compared: %v", api.ErrStored, r.Sequence, r.ID, unknown)
				case old.acks != nil && r.Sequence == old.sequence && digest == old.digest:
					return nil
				case old.acks != nil && r.Sequence <= old.sequence:
					return &api.SequenceError{Have: r.Sequence, Last: old.sequence, Conflict: r.Sequence == old.sequence}
				case unknown != nil:
					return unknown
				}
				p, err = c.beginAppend(ctx, x, r, token)
				return err
			})
			if err == nil && p.ID != 0 {
				err = c.finishAppend(ctx, x, p, r, digest, names)
			}
			if err != nil {
				return err
			}
			// The commit holds without its markers. They only let the caller's next read see it at once.
			acks = x.row.acks
			c.linger(ctx, x)
			return nil
		})
	})
	return acks, err
}

// linger waits a while for the markers.
func (c *coordinator) linger(ctx context.Context, x *state) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	_ = c.awaitDelivery(ctx, x) // the outcome is known either way
}

// beginAppend opens a transaction under an epoch that no earlier attempt has used.
func (c *coordinator) beginAppend(ctx context.Context, x *state, r api.AtomicRequest, token string) (txn.Producer, error) {
	var logs []fragment.LogID
	for _, p := range r.Parts {
		logs = append(logs, p.Log)
	}
	if isNew := x.row.producer.ID == 0; isNew || x.inherited || x.began != 0 {
		next := c.raised(x.row)
		if isNew {
			next.atomic, next.token, next.timeout, next.participants = true, token, atomicTimeout, union(logs)
		}
		if err := c.replace(ctx, x, next, byProducer); err != nil {
			return txn.Producer{}, err
		}
	}
	if err := c.awaitDelivery(ctx, x); err != nil {
		return txn.Producer{}, err
	}
	return x.row.producer, c.enlist(ctx, x, logs, false)
}

// finishAppend writes the parts, and decides.
func (c *coordinator) finishAppend(ctx context.Context, x *state, p txn.Producer, r api.AtomicRequest, digest uint64, names []string) error {
	acks, failures := make([]api.Ack, len(r.Parts)), make([]error, len(r.Parts))
	staging, cancel := context.WithTimeout(ctx, atomicTimeout)
	defer cancel()
	var wg sync.WaitGroup
	c.mu.Unlock()
	for i, part := range rpc.AtomicTo(r).Parts {
		wg.Go(func() {
			a, err := c.service.call(staging, r.Parts[i].Log, &peerv1.TransactRequest{
				Id: r.ID, Producer: p.ID, Epoch: int32(p.Epoch), Call: &peerv1.TransactRequest_Stage{Stage: part},
			})
			if err != nil {
				failures[i] = fmt.Errorf("log %s: %w", names[i], err)
			}
			copy(acks[i:i+1], rpc.AtomicAcksFrom(a.GetAppended()))
		})
	}
	wg.Wait()
	c.mu.Lock()
	failed := cmp.Or(failures...)
	err := c.exclusive(c.ctx, x, func() error {
		if x.row.producer != p {
			return &api.BusyError{What: "the atomic append was aborted by " + causeNames[x.row.last.cause]}
		}
		next := c.raised(x.row)
		if failed == nil {
			next.sequence, next.digest, next.acks = r.Sequence, digest, acks
		}
		return c.decide(c.ctx, x, next, failed == nil, byClient)
	})
	if err != nil || failed == nil {
		return err
	}
	if logcall.RepeatablePost.Retries(failed) {
		return &api.BusyError{What: fmt.Sprintf("the atomic append was aborted: %v", failed)}
	}
	c.linger(ctx, x) // so that the caller finds the tails for its next attempt
	return failed
}
