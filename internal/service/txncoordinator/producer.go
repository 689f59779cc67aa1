package txncoordinator

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

// Caller is who a call claims to come from.
//
// The calls that take a Caller are those of Kafka's producers, and must be made at the coordinator. Their errors
// are *api.FencedError, api.ErrUnknownProducer, txn.ErrState, *api.LimitError and api.ErrInvalid. After any
// other error the outcome is open, and the call can be repeated.
type Caller struct {
	ID string
	txn.Producer
	Connected time.Time // when its connection was opened
}

// Init fences all earlier producers of an id, and aborts their open transaction. A caller that names its
// producer gets a new epoch only if no other has replaced it.
func (s *Service) Init(ctx context.Context, who Caller, token string, timeout time.Duration) (p txn.Producer, err error) {
	if timeout <= 0 || timeout > TimeoutMax {
		return p, fmt.Errorf("%w of %v: want 1ms to %v", ErrTimeout, timeout, TimeoutMax)
	}
	err = s.asKafkaProducer(ctx, who.ID, func(c *coordinator, t *transaction) error {
		r := t.row
		namesProducer := who.Producer.ID >= 0
		isRetry := r.previous.ID != 0 && who.Producer == r.previous
		switch {
		case !namesProducer, !r.exists(), who.Producer == r.producer:
			next := c.withNextEpoch(r)
			next.timeout = timeout
			next.previous = txn.Producer{}
			if namesProducer {
				next.previous = who.Producer
			}
			if !r.exists() {
				next.token = token
			}
			if err := c.replaceProducer(ctx, t, next, byProducer); err != nil {
				return err
			}
		case !isRetry:
			return t.fencedError(who.Producer)
		}
		p = t.row.producer
		return c.awaitDelivery(ctx, t)
	})
	return p, err
}

// asKafkaProducer runs f with the gate of an id that is not one for atomic appends.
func (s *Service) asKafkaProducer(ctx context.Context, id string, f func(*coordinator, *transaction) error) error {
	if err := txn.CheckID(id); err != nil {
		return err
	}
	return s.atCoordinator(ctx, id, func(c *coordinator, t *transaction) error {
		return c.exclusively(ctx, t, func() error {
			if t.row.atomic || strings.HasPrefix(id, txn.AnonymousPrefix) {
				return fmt.Errorf("%w: the id %q is for atomic appends; a Kafka producer needs another", api.ErrInvalid, id)
			}
			return f(c, t)
		})
	})
}

// checkProducer returns nil if p is the id's present producer. Errors: errUnknownID, *api.FencedError.
func (t *transaction) checkProducer(p txn.Producer) error {
	r := t.row
	known := p.ID == r.producer.ID || p.ID == r.previous.ID || p.ID == r.last.of.ID
	switch {
	case p.ID <= 0 || !known:
		return errUnknownID
	case p != r.producer:
		return t.fencedError(p)
	}
	return nil
}

func (t *transaction) fencedError(p txn.Producer) error {
	return &api.FencedError{What: "producer epoch", Have: uint64(p.Epoch), Want: uint64(t.row.producer.Epoch)}
}

// newProducer returns a random id whose low bits name the shard.
func (c *coordinator) newProducer() txn.Producer {
	random := rand.Int64N((math.MaxInt64 - idempotentIDs) / shardlog.Count)
	return txn.Producer{ID: idempotentIDs + random*shardlog.Count + int64(c.shard)}
}

// withNextEpoch returns a copy of a row with the next epoch. As in Kafka, no client gets
// the highest epoch: the row gets a new producer id instead.
func (c *coordinator) withNextEpoch(r *row) row {
	next := *r
	next.previous = r.producer
	next.producer.Epoch++
	if !r.exists() || next.producer.Epoch == math.MaxInt16 {
		next.producer = c.newProducer()
	}
	return next
}

// replaceProducer stores a row with another producer or epoch, and aborts the open transaction.
func (c *coordinator) replaceProducer(ctx context.Context, t *transaction, next row, why cause) error {
	if t.isOpen() {
		return c.decide(ctx, t, next, false, why)
	}
	next.advanceSerial()
	err := c.store(t, next)
	t.open = openTransaction{}
	return err
}

// replaceRestored gives a restored row a new producer id, because clients may have any epoch of the old one.
func (c *coordinator) replaceRestored(ctx context.Context, t *transaction) error {
	next := *t.row
	next.restored = false
	next.producer = c.newProducer()
	next.previous = txn.Producer{}
	if next.last.next == next.last.of { // the End of a later, lost transaction would look like its retry
		next.last.next = txn.Producer{}
	}
	if t.isOpen() {
		c.reportDoubt("id", t.row.id, "producer", t.row.producer.ID, "logs", t.row.participants)
	}
	return c.replaceProducer(ctx, t, next, byRecovery)
}

// reportDoubt logs the abort of a transaction whose decision may have been among lost entries.
func (c *coordinator) reportDoubt(args ...any) {
	if c.afterLoss {
		c.service.cfg.Logger.Error("aborting a transaction whose commit may be lost: other logs may have committed their part of it", args...)
	}
}

// idsOfProducer returns the ids whose present or last transaction is of a producer.
func (c *coordinator) idsOfProducer(producer int64) (all []*transaction) {
	for _, t := range c.ids {
		if t.row.producer.ID == producer || t.row.last.of.ID == producer {
			all = append(all, t)
		}
	}
	return all
}
