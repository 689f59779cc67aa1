package txncoordinator

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

// Add announces participants: a producer names them before it writes to them.
//
// Add stores that the transaction has begun. Otherwise the next coordinator could take this transaction's End
// for a retry of the previous End. Then it waits for the previous transaction's markers, because a
// participant cannot tell two transactions of one epoch apart.
func (s *Service) Add(ctx context.Context, who Caller, logs []fragment.LogID) error {
	return s.asKafkaProducer(ctx, who.ID, func(c *coordinator, t *transaction) error {
		if err := t.checkProducer(who.Producer); err != nil || len(logs) == 0 {
			return err
		}
		if who.Connected.After(t.open.connected) {
			t.open.connected = who.Connected
		}
		if err := c.registerParticipants(ctx, t, logs, withAnnouncement); err != nil {
			return err
		}
		return c.awaitDelivery(ctx, t)
	})
}

// Join returns the function with which a participant at any node joins a producer's transaction. Unless
// implicit, the producer must have announced the participant. Its errors are those of a Caller's calls.
func (s *Service) Join(id string, p txn.Producer, implicit bool) txn.Join {
	return func(ctx context.Context, log fragment.LogID) (txn.Grant, error) {
		if err := txn.CheckID(id); err != nil {
			return txn.Grant{}, err
		}
		answer, err := s.callShard(ctx, ShardOf(id), &peerv1.TransactRequest{
			Id: id, Producer: p.ID, Epoch: int32(p.Epoch), Call: &peerv1.TransactRequest_Join{Join: &peerv1.TxnJoin{Participant: uint64(log), Implicit: implicit}},
		})
		if isTransient(err) { // the participant has neither moved nor stored anything
			err = &api.BusyError{What: fmt.Sprintf("the transaction's coordinator does not answer: %v", err)}
		}
		return txn.Grant{Serial: answer.GetSerial(), Last: decisionFrom(answer.GetDecision())}, err
	}
}

// joinHere is Join at the coordinator.
func (s *Service) joinHere(ctx context.Context, id string, p txn.Producer, log fragment.LogID, implicit bool) (txn.Grant, error) {
	grant, err := s.tryJoin(ctx, id, p, log, implicit)
	if errors.Is(err, txn.ErrState) {
		// mayReplaceDeleted may have seen old metadata. Confirming the term for the refusal has updated it.
		return s.tryJoin(ctx, id, p, log, implicit)
	}
	return grant, err
}

func (s *Service) tryJoin(ctx context.Context, id string, p txn.Producer, log fragment.LogID, implicit bool) (grant txn.Grant, err error) {
	err = s.atCoordinator(ctx, id, func(c *coordinator, t *transaction) error {
		if implicit && p == t.row.producer && len(t.wanted) < participantsMax {
			t.wanted = append(t.wanted, log)
		}
		return c.exclusively(ctx, t, func() error {
			if err := t.checkProducer(p); err != nil {
				return err
			}
			if !s.mayJoin(t, log, implicit) {
				return fmt.Errorf("%w: the partition or group was not added to an open transaction of %q", txn.ErrState, id)
			}
			grant = txn.Grant{Serial: t.row.serial, Last: t.row.last.public()}
			return c.registerParticipants(ctx, t, []fragment.LogID{log}, withoutAnnouncement)
		})
	})
	return grant, err
}

// mayJoin reports whether a log can be a participant of the producer's transaction.
func (s *Service) mayJoin(t *transaction, log fragment.LogID, implicit bool) bool {
	if t.open.joined[log] {
		return true
	}
	if t.row.atomic {
		return false
	}
	announcedEarlier := t.open.inherited && t.row.announced
	return implicit || announcedEarlier || s.mayReplaceDeleted(t, log)
}

// The values of registerParticipants' announce. An announcement stores in the row that the transaction has begun.
const (
	withAnnouncement    = true
	withoutAnnouncement = false
)

// registerParticipants adds participants to the open transaction. It first stores those that the row lacks, so
// that the next coordinator probes them.
func (c *coordinator) registerParticipants(ctx context.Context, t *transaction, logs []fragment.LogID, announce bool) error {
	firstAnnouncement := announce && !t.row.announced
	if firstAnnouncement || !t.row.listsAll(logs) {
		if err := c.storeParticipants(ctx, t, logs, announce); err != nil {
			return err
		}
	}
	for _, log := range logs {
		c.addParticipant(t, log, now())
	}
	return nil
}

func (c *coordinator) storeParticipants(ctx context.Context, t *transaction, logs []fragment.LogID, announce bool) error {
	next := *t.row
	next.participants = union(next.participants, logs, t.wanted)
	next.updated = now()
	next.announced = next.announced || announce
	t.wanted = nil
	if len(next.participants) > participantsMax { // make room by dropping those of earlier transactions
		if err := c.awaitDelivery(ctx, t); err != nil {
			return err
		}
		next.participants = union(t.pruneParticipants(0), logs)
	}
	if err := txn.Within("partitions of a transaction", len(next.participants), participantsMax); err != nil {
		return err
	}
	return c.store(t, next)
}

// addParticipant makes the id Ongoing, in memory only. The transaction began at the given time or earlier.
func (c *coordinator) addParticipant(t *transaction, log fragment.LogID, began fragment.Micros) {
	if t.open.joined == nil {
		t.open.joined = map[fragment.LogID]bool{}
	}
	if t.lastUsed == nil {
		t.lastUsed = map[fragment.LogID]time.Time{}
	}
	if !t.isOpen() {
		t.open.began = now()
	}
	t.open.began = min(t.open.began, began)
	t.open.joined[log] = true
	t.lastUsed[log] = time.Now()
	c.active[t] = true
}

// pruneParticipants returns the participants that the row should keep: those of the open transaction, and those
// that were used less than idle ago. It drops the older entries of lastUsed. The last decision must be delivered,
// or the row could lose a participant that still lacks its marker.
func (t *transaction) pruneParticipants(idle time.Duration) []fragment.LogID {
	maps.DeleteFunc(t.lastUsed, func(_ fragment.LogID, at time.Time) bool { return time.Since(at) >= idle })
	return slices.DeleteFunc(slices.Clone(t.row.participants), func(log fragment.LogID) bool {
		return !t.open.joined[log] && t.lastUsed[log].IsZero()
	})
}

// union returns a sorted list without duplicates.
func union(lists ...[]fragment.LogID) []fragment.LogID {
	all := slices.Concat(lists...)
	slices.Sort(all)
	return slices.Compact(all)
}
