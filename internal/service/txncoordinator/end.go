package txncoordinator

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/wpd-io/wpd/wal/txn"
)

// ErrOldConnection refuses an End that may be a delayed one, meant for an earlier transaction.
var ErrOldConnection = errors.New("the producer has used a newer connection since")

// End commits or aborts, and returns once the decision is durable. With raise, which is version 2 of KIP-890, the
// producer goes on under the next epoch, so nothing that is delayed can reach its next transaction.
func (s *Service) End(ctx context.Context, who Caller, commit, raise bool) (next txn.Producer, err error) {
	call := endCall{Caller: who, commit: commit, raise: raise}
	err = s.asKafkaProducer(ctx, who.ID, func(c *coordinator, t *transaction) error {
		if t.hasDecided(call) {
			next = t.row.last.next
			return t.checkRepeatedEnd(call)
		}
		if err := t.checkEnd(call); err != nil {
			return err
		}
		announced := t.row.announced
		decided := c.withNextEpoch(t.row)
		if !raise {
			decided.producer = who.Producer
			decided.previous = txn.Producer{}
		}
		next = decided.producer
		if err := c.decide(ctx, t, decided, commit, byClient); err != nil {
			return err
		}
		if raise || announced {
			return nil
		}
		// The next transaction has the same epoch, and no Add may follow that would wait for the markers.
		return c.awaitDelivery(ctx, t)
	})
	return next, err
}

// endCall is the arguments of End.
type endCall struct {
	Caller
	commit, raise bool
}

// needsOpenTransaction is false for an abort under version 2 of KIP-890, whose producer need not know whether it has begun one.
func (e endCall) needsOpenTransaction() bool { return e.commit || !e.raise }

// hasDecided reports whether a call is about the id's last transaction, and not about the open or next one.
func (t *transaction) hasDecided(e endCall) bool {
	if !t.row.last.exists() || t.row.last.of != e.Producer {
		return false
	}
	epochHasEnded := t.row.producer != e.Producer
	nothingToEnd := !t.isOpen() && e.needsOpenTransaction()
	return epochHasEnded || nothingToEnd
}

// checkRepeatedEnd returns nil if the last decision is the one that a call asks for.
func (t *transaction) checkRepeatedEnd(e endCall) error {
	last := t.row.last
	replaced := last.next.ID == 0
	forced := last.cause != byClient
	otherOutcome := last.commit != e.commit
	switch {
	case replaced, forced && e.needsOpenTransaction(), otherOutcome && last.next != t.row.producer:
		return t.fencedError(e.Producer)
	case otherOutcome:
		return fmt.Errorf("%w: the transaction of %q has ended with the outcome %s", txn.ErrState, e.ID, outcomeLabel(last.commit))
	}
	return nil
}

// checkEnd returns nil if a call may end the id's present transaction.
func (t *transaction) checkEnd(e endCall) error {
	if err := t.checkProducer(e.Producer); err != nil {
		return err
	}
	mayBeOpen := t.isOpen() || t.open.inherited
	if !mayBeOpen && e.needsOpenTransaction() {
		return fmt.Errorf("%w: %q has no open transaction", txn.ErrState, e.ID)
	}
	if !e.raise && e.Connected.Before(t.open.connected) {
		return ErrOldConnection
	}
	return nil
}

// decide takes an id to PrepareCommit or PrepareAbort. It stores the outcome of the open transaction with
// the row next, and begins to deliver it. The caller must hold t.gate.
func (c *coordinator) decide(ctx context.Context, t *transaction, next row, commit bool, why cause) error {
	if err := c.awaitDelivery(ctx, t); err != nil { // a row has room for one decision
		return err
	}
	if commit {
		if err := c.admitCommit(ctx); err != nil {
			return err
		}
	}
	if commit && t.open.inherited {
		c.addDeletedParticipants(t)
	}
	next.last = decision{of: t.row.producer, serial: t.row.serial, commit: commit, cause: why}
	if why != byProducer && why != byRecovery {
		next.last.next = next.producer
	}
	next.advanceSerial()
	next.participants = t.pruneParticipants(participantIdle)

	// Set the delivery now, so that a pause waits for it. Mark it busy, so that no marker is sent before the decision is durable.
	d := &delivery{End: txn.End{Decision: next.last.public()}, logs: slices.Sorted(maps.Keys(t.open.joined)), began: t.open.began, done: make(chan struct{})}
	d.busy = true
	t.delivery = d
	if err := c.store(t, next); err != nil {
		c.term.End(errNotCoordinator) // the memory has a delivery that no row has
		return c.term.Err()
	}
	t.open = openTransaction{}
	d.busy = false
	c.deliver(t)

	c.service.ended.WithLabelValues(outcomeLabel(commit), causeNames[why]).Inc()
	if why != byClient {
		c.service.cfg.Logger.Info("aborted a transaction", "id", next.id, "by", causeNames[why], "open_for", since(d.began).Round(time.Millisecond))
	}
	return nil
}

// forceAbort aborts the open transaction without its producer, and raises the epoch to fence the producer.
// The caller must hold t.gate.
func (c *coordinator) forceAbort(ctx context.Context, t *transaction, why cause) error {
	return c.decide(ctx, t, c.withNextEpoch(t.row), false, why)
}
