package coordinator

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/router/logcall"
	"github.com/wpd-io/wpd/internal/txn"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/api"
)

// The calls of Kafka's producers. Except for Join, they must be made at the coordinator. Their errors are
// *api.FencedError, api.ErrUnknownProducer, txn.ErrState, *api.LimitError and api.ErrInvalid. After any
// other error the outcome is open, and the call can be repeated.

// ErrOldConnection refuses an End that may be a delayed one, meant for an earlier transaction.
var ErrOldConnection = errors.New("the producer has used a newer connection since")

// Caller is who a call claims to come from.
type Caller struct {
	ID string
	txn.Producer
	Connected time.Time // when its connection was opened
}

func (x *state) fenced(p txn.Producer) error {
	return &api.FencedError{What: "producer epoch", Have: uint64(p.Epoch), Want: uint64(x.row.producer.Epoch)}
}

func (x *state) check(p txn.Producer) error {
	switch r := x.row; {
	case p.ID <= 0, p.ID != r.producer.ID && p.ID != r.previous.ID && p.ID != r.last.of.ID:
		return errUnknownID
	case p != r.producer:
		return x.fenced(p)
	}
	return nil
}

// asProducer runs f with the gate of an id that is not one for atomic appends.
func (s *Service) asProducer(ctx context.Context, id string, f func(*coordinator, *state) error) error {
	if err := txn.CheckID(id); err != nil {
		return err
	}
	return s.with(ctx, id, func(c *coordinator, x *state) error {
		return c.exclusive(ctx, x, func() error {
			if x.row.atomic || strings.HasPrefix(id, txn.AnonymousPrefix) {
				return fmt.Errorf("%w: the id %q is for atomic appends; a Kafka producer needs another", api.ErrInvalid, id)
			}
			return f(c, x)
		})
	})
}

// Init fences all earlier producers of an id, and aborts their open transaction. A caller that names its
// producer gets a new epoch only if no other has replaced it.
func (s *Service) Init(ctx context.Context, who Caller, token string, timeout time.Duration) (p txn.Producer, err error) {
	if timeout <= 0 || timeout > TimeoutMax {
		return p, fmt.Errorf("%w of %v: want 1ms to %v", ErrTimeout, timeout, TimeoutMax)
	}
	err = s.asProducer(ctx, who.ID, func(c *coordinator, x *state) error {
		switch r, next := x.row, c.raised(x.row); {
		case who.Producer.ID < 0, r.producer.ID == 0, who.Producer == r.producer:
			next.previous, next.timeout = txn.Producer{}, timeout
			if who.Producer.ID >= 0 {
				next.previous = who.Producer
			}
			if r.producer.ID == 0 {
				next.token = token
			}
			if err := c.replace(ctx, x, next, byProducer); err != nil {
				return err
			}
		case who.Producer != r.previous || r.previous.ID == 0:
			return x.fenced(who.Producer)
		}
		p = x.row.producer
		return c.awaitDelivery(ctx, x)
	})
	return p, err
}

// Add announces participants. It waits for the markers of the last transaction, because a participant
// cannot tell two transactions of one epoch apart. Meanwhile it stores that the transaction has begun, or
// the next coordinator could not tell its End from a repetition of the last one.
func (s *Service) Add(ctx context.Context, who Caller, logs []fragment.LogID) error {
	return s.asProducer(ctx, who.ID, func(c *coordinator, x *state) error {
		if err := x.check(who.Producer); err != nil || len(logs) == 0 {
			return err
		}
		if who.Connected.After(x.connected) {
			x.connected = who.Connected
		}
		if err := c.enlist(ctx, x, logs, true); err != nil {
			return err
		}
		return c.awaitDelivery(ctx, x)
	})
}

// Join returns the function with which a participant at any node joins a producer's transaction. Unless
// implicit, the producer must have announced the participant.
func (s *Service) Join(id string, p txn.Producer, implicit bool) txn.Join {
	return func(ctx context.Context, log fragment.LogID) (txn.Grant, error) {
		if err := txn.CheckID(id); err != nil {
			return txn.Grant{}, err
		}
		a, err := s.atShard(ctx, ShardOf(id), &peerv1.TransactRequest{
			Id: id, Producer: p.ID, Epoch: int32(p.Epoch), Call: &peerv1.TransactRequest_Join{Join: &peerv1.TxnJoin{Participant: uint64(log), Implicit: implicit}},
		})
		if logcall.RepeatablePost.Retries(err) { // the participant has neither moved nor stored anything
			err = &api.BusyError{What: fmt.Sprintf("the transaction's coordinator does not answer: %v", err)}
		}
		return txn.Grant{Serial: a.GetSerial(), Last: decisionFrom(a.GetDecision())}, err
	}
}

func (s *Service) joinHere(ctx context.Context, id string, p txn.Producer, log fragment.LogID, implicit bool) (txn.Grant, error) {
	g, err := s.tryJoin(ctx, id, p, log, implicit)
	if errors.Is(err, txn.ErrState) { // the refusal has brought the metadata up to date, which mayReplaceDeleted needs
		return s.tryJoin(ctx, id, p, log, implicit)
	}
	return g, err
}

// mayJoin reports whether a log can be a participant of the producer's transaction.
func (s *Service) mayJoin(x *state, log fragment.LogID, implicit bool) bool {
	if x.joined[log] || x.row.atomic {
		return x.joined[log]
	}
	announcedEarlier := x.inherited && x.row.announced
	return implicit || announcedEarlier || s.mayReplaceDeleted(x, log)
}

func (s *Service) tryJoin(ctx context.Context, id string, p txn.Producer, log fragment.LogID, implicit bool) (g txn.Grant, err error) {
	err = s.with(ctx, id, func(c *coordinator, x *state) error {
		if implicit && p == x.row.producer && len(x.wanted) < participantsMax {
			x.wanted = append(x.wanted, log)
		}
		return c.exclusive(ctx, x, func() error {
			if err := x.check(p); err != nil {
				return err
			}
			if !s.mayJoin(x, log, implicit) {
				return fmt.Errorf("%w: the partition or group was not added to an open transaction of %q", txn.ErrState, id)
			}
			g = txn.Grant{Serial: x.row.serial, Last: x.row.last.public()}
			return c.enlist(ctx, x, []fragment.LogID{log}, false)
		})
	})
	return g, err
}

// End commits or aborts, and returns once the decision is durable. With raise, the producer goes on under
// the next epoch, so nothing that is delayed can reach its next transaction.
func (s *Service) End(ctx context.Context, who Caller, commit, raise bool) (next txn.Producer, err error) {
	err = s.asProducer(ctx, who.ID, func(c *coordinator, x *state) error {
		last := x.row.last
		if last.of == who.Producer && last.cause != 0 && (x.row.producer != who.Producer || x.began == 0 && (!raise || commit)) {
			switch next = last.next; {
			case next.ID == 0, last.cause != byClient && (commit || !raise), last.commit != commit && next != x.row.producer:
				return x.fenced(who.Producer)
			case last.commit != commit:
				return fmt.Errorf("%w: the transaction of %q has ended with the outcome %s", txn.ErrState, who.ID, outcomeLabel(last.commit))
			}
			return nil
		}
		switch err := x.check(who.Producer); {
		case err != nil:
			return err
		case x.began == 0 && !x.inherited && (commit || !raise):
			return fmt.Errorf("%w: %q has no open transaction", txn.ErrState, who.ID)
		case !raise && who.Connected.Before(x.connected):
			return ErrOldConnection
		}
		r, announces := c.raised(x.row), x.row.announced
		if !raise {
			r.producer, r.previous = who.Producer, txn.Producer{}
		}
		next = r.producer
		if err := c.decide(ctx, x, r, commit, byClient); err != nil || raise || announces {
			return err
		}
		return c.awaitDelivery(ctx, x) // no Add may follow that would
	})
	return next, err
}
