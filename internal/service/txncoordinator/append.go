package txncoordinator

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
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

// atomicTimeout is how long the transaction of an atomic append may stay open before it is aborted.
const atomicTimeout = callPatience

// AppendAtomic implements logservice.Transactions. The id's coordinator is the producer.
func (s *Service) AppendAtomic(ctx context.Context, r api.AtomicRequest) ([]api.Ack, error) {
	if _, err := txn.CheckAtomic(r); err != nil {
		return nil, err
	}
	token := auth.From(ctx).Creator() // a new id counts against the quota of this access token
	ctx, cancel := s.outgoing(ctx, 2*atomicTimeout)
	defer cancel()
	if _, err := s.Locate(ctx, r.ID); err != nil {
		return nil, err
	}
	// Sort the parts, so that a retry that lists them in another order has the same digest.
	// The acks go back in the caller's order.
	given := r.Parts
	r.Parts = slices.SortedFunc(slices.Values(given), func(a, b api.AtomicPart) int { return cmp.Compare(a.Log, b.Log) })
	answer, err := s.callShard(ctx, ShardOf(r.ID), &peerv1.TransactRequest{Token: token, Call: &peerv1.TransactRequest_Append{Append: rpc.AtomicTo(r)}})
	if isTransient(err) {
		err = txn.AfterDoubt(err) // api.ErrUncertain: the coordinator may have got the request, and may commit it
	}
	if err != nil {
		return nil, err
	}
	sorted := rpc.AtomicAcksFrom(answer.GetAppended())
	acks := make([]api.Ack, len(given))
	for i, p := range given {
		acks[i] = sorted[slices.IndexFunc(r.Parts, func(q api.AtomicPart) bool { return q.Log == p.Log })]
	}
	return acks, nil
}

// digest hashes the logs and entries of a request. The row keeps the digest of the last commit, which tells
// a retry from a different request with the same sequence. The parts' conditions and generations are left out,
// because a retry may have newer ones. names has the name of each part's log, for error messages.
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
		// Rows are not encrypted. A plain hash would let a reader of the bucket confirm a guess at an
		// encrypted log's entries, so the hash is keyed with the log's key.
		keyed, err := s.cfg.Digest(ctx, p.Log, fmt.Sprintf("%x", part.Sum(nil)))
		if err != nil {
			return 0, nil, err
		}
		fmt.Fprintf(all, "%d:%s;", uint64(p.Log), keyed)
		names = append(names, l.Name)
	}
	return binary.LittleEndian.Uint64(all.Sum(nil)), names, nil
}

// atomicAppend is a request with the values that the coordinator derives from it.
type atomicAppend struct {
	api.AtomicRequest
	token     string   // the access token whose quota a new id counts against
	logNames  []string // of the parts
	digest    uint64
	digestErr error // why there is no digest, for example because one of the logs is deleted
}

// appendHere is AppendAtomic at the coordinator.
func (s *Service) appendHere(ctx context.Context, r api.AtomicRequest, token string) (acks []api.Ack, _ error) {
	req := atomicAppend{AtomicRequest: r, token: token}
	req.digest, req.logNames, req.digestErr = s.digest(ctx, r)
	if errors.Is(req.digestErr, api.ErrUnavailable) {
		return nil, &api.BusyError{What: req.digestErr.Error()}
	}
	err := s.atCoordinator(ctx, r.ID, func(c *coordinator, t *transaction) error {
		return c.holdGate(ctx, t, &t.appendGate, func() (err error) {
			acks, err = c.runAppend(ctx, t, req)
			return err
		})
	})
	return acks, err
}

// runAppend takes an atomic append from its beginning to its decision. Three locks are involved:
//
//   - mu guards the coordinator's memory. The caller holds it, but every wait releases it.
//   - t.appendGate keeps other appends of the id out until this one ends. The caller holds it.
//   - t.gate guards changes of the row. It is taken only to begin and to decide, because the
//     participants need it to join while the parts are written.
func (c *coordinator) runAppend(ctx context.Context, t *transaction, req atomicAppend) ([]api.Ack, error) {
	var alreadyCommitted bool
	var p txn.Producer
	err := c.exclusively(ctx, t, func() (err error) {
		alreadyCommitted, err = t.row.checkAppend(req)
		if err != nil || alreadyCommitted {
			return err
		}
		p, err = c.beginAppend(ctx, t, req)
		return err
	})
	if err != nil {
		return nil, err
	}
	if !alreadyCommitted {
		if err := c.finishAppend(ctx, t, p, req); err != nil {
			return nil, err
		}
	}
	acks := t.row.acks
	// The commit is durable, so ordinary parts succeed even if this wait times out. But readers see the
	// entries only once the markers are written, and the client may read next. A caller that has lost its
	// permission meanwhile still gets the outcome.
	c.awaitDeliveryBriefly(context.WithoutCancel(ctx), t)
	if err := t.checkWritersMarkers(req); err != nil {
		return nil, err
	}
	return acks, nil
}

// checkWritersMarkers holds the answer back while the log of an exclusive writer may lack its marker. That writer
// counts on the marker's LSN, and its next append would take it. The client repeats the request.
func (t *transaction) checkWritersMarkers(req atomicAppend) error {
	if t.delivery == nil {
		return nil
	}
	for i, p := range req.Parts {
		if p.Generation != 0 && slices.Contains(t.delivery.logs, p.Log) {
			return fmt.Errorf("%w: log %s does not have the marker of the atomic append yet", api.ErrUncertain, req.logNames[i])
		}
	}
	return nil
}

// checkAppend reports whether a request repeats the id's last committed one, or returns why it cannot be the next.
func (r *row) checkAppend(req atomicAppend) (alreadyCommitted bool, _ error) {
	if r.exists() && !r.atomic {
		return false, fmt.Errorf("%w: the id %q belongs to a Kafka producer", api.ErrInvalid, req.ID)
	}
	if r.acks == nil || req.Sequence > r.sequence {
		return false, req.digestErr
	}
	sameSequence := req.Sequence == r.sequence
	switch {
	case sameSequence && req.digestErr != nil:
		return false, fmt.Errorf("%w: sequence %d of %q was committed, but cannot be compared: %v", api.ErrStored, req.Sequence, req.ID, req.digestErr)
	case sameSequence && req.digest == r.digest:
		return true, nil
	}
	return false, &api.SequenceError{Have: req.Sequence, Last: r.sequence, Conflict: sameSequence, ID: req.ID}
}

// beginAppend opens a transaction. Each attempt needs an epoch of its own, so that a delayed write of an earlier
// attempt is fenced. The last decision has usually raised the epoch already. It is raised here if the id
// is new, or if an earlier attempt may have been left without a decision.
func (c *coordinator) beginAppend(ctx context.Context, t *transaction, req atomicAppend) (txn.Producer, error) {
	var logs []fragment.LogID
	for _, p := range req.Parts {
		logs = append(logs, p.Log)
	}
	isNew := !t.row.exists()
	if isNew || t.open.inherited || t.isOpen() {
		next := c.withNextEpoch(t.row)
		if isNew {
			next.atomic = true
			next.token = req.token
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
	return t.row.producer, c.registerParticipants(ctx, t, logs, withoutAnnouncement)
}

// finishAppend writes the parts. It commits if all are stored, and aborts otherwise.
func (c *coordinator) finishAppend(ctx context.Context, t *transaction, p txn.Producer, req atomicAppend) error {
	acks, stageErr := c.stageParts(ctx, p, req)
	commit := stageErr == nil
	err := c.exclusively(c.ctx, t, func() error {
		if t.row.producer != p {
			return &api.BusyError{What: "the atomic append was aborted by " + causeNames[t.row.last.cause]}
		}
		next := c.withNextEpoch(t.row)
		if commit {
			next.sequence = req.Sequence
			next.digest = req.digest
			next.acks = acks
		}
		return c.decide(c.ctx, t, next, commit, byClient)
	})
	if err != nil || commit {
		return err
	}
	if isTransient(stageErr) { // the abort is durable, so the outcome is certain and the client can try again
		return &api.BusyError{What: fmt.Sprintf("the atomic append was aborted: %v", stageErr)}
	}
	c.awaitDeliveryBriefly(ctx, t) // the markers move the logs' tails, which the client may read for its next attempt
	return stageErr
}

// stageParts checks and writes the parts, with mu released.
func (c *coordinator) stageParts(ctx context.Context, p txn.Producer, req atomicAppend) ([]api.Ack, error) {
	c.mu.Unlock()
	defer c.mu.Lock()
	ctx, cancel := context.WithTimeout(ctx, atomicTimeout)
	defer cancel()
	reserved, err := c.service.checkParts(ctx, p, req)
	if err != nil {
		return nil, err
	}
	acks, err := c.service.writeParts(ctx, p, req.AtomicRequest, req.logNames)
	if err != nil {
		c.service.releaseTails(ctx, p, reserved)
	}
	return acks, err
}

// writeParts writes all parts concurrently, and waits for all of them.
func (s *Service) writeParts(ctx context.Context, p txn.Producer, r api.AtomicRequest, names []string) ([]api.Ack, error) {
	acks := make([]api.Ack, len(r.Parts))
	failures := make([]error, len(r.Parts))
	var wg sync.WaitGroup
	for i, part := range rpc.AtomicTo(r).Parts {
		wg.Go(func() {
			answer, err := s.callWriter(ctx, r.Parts[i].Log, &peerv1.TransactRequest{
				Id: r.ID, Producer: p.ID, Epoch: int32(p.Epoch), Call: &peerv1.TransactRequest_Stage{Stage: part},
			})
			if err != nil {
				failures[i] = partError(names[i], err)
				return
			}
			if staged := rpc.AtomicAcksFrom(answer.GetAppended()); len(staged) > 0 {
				acks[i] = staged[0] // the call had one part
			}
		})
	}
	wg.Wait()
	return acks, firstRefusal(failures)
}

// firstRefusal returns the error of a fenced writer, or else that of the first part that has one.
func firstRefusal(failures []error) error {
	if i := slices.IndexFunc(failures, txn.WriterFenced); i >= 0 {
		return failures[i]
	}
	return cmp.Or(failures...)
}

// partError says which log has refused its part.
func partError(name string, err error) error {
	if fenced, ok := errors.AsType[*api.FencedError](err); ok && fenced.Have == 0 {
		return fmt.Errorf("log %s takes a part only from its exclusive writer (Go: Part.Writer): %w", name, err)
	}
	return fmt.Errorf("log %s: %w", name, err)
}
