package txncoordinator

import (
	"context"
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// transaction is a transactional id in its coordinator's memory, with its open transaction and the delivery
// of the last one. coordinator.mu guards it.
type transaction struct {
	row      *row // as it is durable
	open     openTransaction
	delivery *delivery // nil: all participants have the last decision

	// lastUsed says when a participant has last joined, in this or an earlier transaction.
	lastUsed map[fragment.LogID]time.Time
	// wanted is the participants of the joins that wait at the gate, so that one write serves all.
	wanted []fragment.LogID

	gate       gate // is held by the call that may change the row
	appendGate gate // is held for a whole atomic append, whose participants join meanwhile
	users      int  // calls that hold or want a gate; an id with users is not forgotten
	working    bool // doDueWork runs
}

// openTransaction is what the coordinator knows of the transaction that has the row's serial.
type openTransaction struct {
	began  fragment.Micros // 0: no transaction is known to be open
	joined map[fragment.LogID]bool
	// inherited says that the transaction may have begun in an earlier term, with any of the row's participants.
	inherited bool
	// connected is the latest Caller.Connected among the transaction's calls of Add. An End from an
	// older connection may be a delayed one; see ErrOldConnection.
	connected time.Time
}

// isOpen reports whether the state is Ongoing.
func (t *transaction) isOpen() bool { return t.open.began != 0 }

// isFinished reports whether the id has no open transaction, and no participant lacks a marker.
func (t *transaction) isFinished() bool { return !t.isOpen() && t.delivery == nil }

// gate is a lock that a call keeps while it has released coordinator.mu to wait. It is nil while it is free,
// and otherwise a channel that its holder closes.
type gate chan struct{}

// holdGate runs f as the only holder of one of an id's gates.
func (c *coordinator) holdGate(ctx context.Context, t *transaction, g *gate, f func() error) error {
	t.users++
	defer c.dropUser(t)
	for *g != nil {
		if err := c.await(ctx, *g); err != nil {
			return err
		}
	}
	*g = make(gate)
	defer func() {
		close(*g)
		*g = nil
	}()
	return f()
}

// dropUser forgets an id that was never stored once its last call has left.
func (c *coordinator) dropUser(t *transaction) {
	t.users--
	if t.users > 0 {
		return
	}
	t.wanted = nil
	if !t.row.exists() {
		delete(c.ids, t.row.id)
	}
}

// exclusively runs f while it holds t.gate. First it brings the id up to date: it waits for the probe of an
// inherited id (see Load), and replaces the producer of a restored row.
func (c *coordinator) exclusively(ctx context.Context, t *transaction, f func() error) error {
	return c.holdGate(ctx, t, &t.gate, func() error {
		if t.open.inherited {
			if err := c.awaitDelivery(ctx, t); err != nil {
				return err
			}
		}
		if t.row.restored {
			if err := c.replaceRestored(ctx, t); err != nil {
				return err
			}
		}
		return f()
	})
}
