// Package txn has what the coordinator of transactions, their participants and their readers share.
// A participant is a log, or a shard of consumer groups. Package txncoordinator has the coordinator.
package txn

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// Producer is one life of a transactional id. Its ID is above 0.
type Producer struct {
	ID    int64
	Epoch int16
}

// Decision is the durable outcome of a producer's transaction. The zero Decision ends none.
type Decision struct {
	Producer int64
	Serial   uint64
	Commit   bool
}

// Ends reports whether the decision ends an open transaction of its producer, and how. An earlier
// transaction is still open only if its marker was lost.
func (d Decision) Ends(o fragment.OpenTxn) (ends, commit bool) {
	return o.Producer == d.Producer && o.Serial <= d.Serial, d.Commit && o.Serial == d.Serial
}

// Grant lets a participant open a transaction.
type Grant struct {
	Serial uint64
	// Last is the decision before it. The participant applies that first, so the producer need not wait for it.
	Last Decision
}

// Join asks the coordinator to add a participant to a producer's transaction.
type Join func(ctx context.Context, participant fragment.LogID) (Grant, error)

// End is a coordinator's call to a participant.
type End struct {
	Decision
	// Probe is a producer whose open transaction a new coordinator asks for; 0: none.
	Probe int64
}

// Participants are the logs, or the shards of groups, of one node.
type Participants interface {
	// End applies a decision, and returns when that is durable. began is when the transaction of e.Probe
	// began, or 0 if none is open. Errors: api.ErrMoved, api.ErrDeleted, api.ErrUnavailable, api.ErrUncertain.
	End(ctx context.Context, log fragment.LogID, e End) (began fragment.Micros, _ error)
	// AllOpen returns the open transactions of the participants that this node has in memory. It may be outdated.
	AllOpen(ctx context.Context) map[fragment.LogID][]fragment.OpenTxn
}

// Logs are the logs of one node.
type Logs interface {
	Participants
	// Stage appends all that a transaction has for a log. It can be repeated.
	Stage(ctx context.Context, p Producer, join Join, part api.AtomicPart) (api.Ack, error)
	// CheckPart returns the error with which Stage would refuse a part now, whatever its entries. It stores nothing.
	// If it passes, it has not confirmed that this node still writes the log.
	CheckPart(ctx context.Context, p Producer, part api.AtomicPart) error
	// Open returns the open transactions of a log that no other node writes, as of the call.
	Open(ctx context.Context, log fragment.LogID) ([]fragment.OpenTxn, error)
}

// Settle returns when a log has the markers of all transactions that were decided before the call, or can only be aborted.
type Settle func(ctx context.Context, log fragment.LogID) error

// ErrOvertaken refuses a write whose grant is no longer valid. The next attempt asks the coordinator again.
var ErrOvertaken = fmt.Errorf("%w: the transaction has ended, or has a new coordinator", api.ErrUnavailable)

// ErrState refuses a call that does not fit the state of its transaction. It is api.ErrForbidden, which
// travels between nodes.
var ErrState = api.ErrForbidden

// Ticket is a Join in progress. Without it, a grant that arrives after its transaction's End would open
// the transaction again, and no marker would follow.
type Ticket struct {
	producer int64
	ended    atomic.Uint64 // the highest serial
}

// Allows reports whether no End has overtaken a grant.
func (t *Ticket) Allows(g Grant) bool { return g.Serial > t.ended.Load() }

// Tickets are those of one participant. The zero value is ready. Safe for concurrent use.
type Tickets struct {
	mu  sync.Mutex
	all []*Ticket
}

// Take must precede the Join, and Return must follow.
func (s *Tickets) Take(producer int64) *Ticket {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := &Ticket{producer: producer}
	s.all = append(s.all, t)
	return t
}

// Return makes a ticket invalid.
func (s *Tickets) Return(t *Ticket) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t.ended.Store(math.MaxUint64)
	s.all = slices.DeleteFunc(s.all, func(x *Ticket) bool { return x == t })
}

// End invalidates the grants of the decided transaction. A probe invalidates all, because the new
// coordinator does not know what the old one has granted.
func (s *Tickets) End(e End) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.all {
		switch t.producer {
		case e.Probe:
			t.ended.Store(math.MaxUint64)
		case e.Producer:
			t.ended.Store(max(t.ended.Load(), e.Serial))
		}
	}
}
