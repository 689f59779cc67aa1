package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// Member is this node's part of the cluster. Open creates one.
type Member struct {
	*core

	// chooseBackend sets these.
	backend backend
	open    func(context.Context) error // the steps of Open that depend on the backend
	// group is the backend if that is Raft, and otherwise nil. It is for what needs a data
	// directory, a network or several voters.
	group *raftBackend

	space   space
	joining chan struct{} // a lock that serializes join requests

	// Confirmations and leases.
	confirms     rounds // batches calls of Confirm
	leaderChecks rounds // batches confirmations that this member leads
	leaseHolder  *leaseHolder
	renewer      *renewer
	leaseTable   *leaseTable
	prober       *prober                             // nil unless Config.Peers is a health.ProbeClient
	gossiped     func(identity string) (grpc string) // a member's gRPC address according to gossip; may be nil

	// registered is set once the metadata have caught up, so that their incarnation is final.
	registered atomic.Bool

	closeOnce sync.Once
	closeErr  error
}

// Open makes this process a member, and returns once it is ready. See the
// package comment for its steps; after an error, and after a crash at any
// point, it may be called again. Canceling ctx ends the wait.
func Open(ctx context.Context, c Config) (_ *Member, err error) {
	c, err = c.validate()
	if err != nil {
		return nil, err
	}
	m := newMember(c)
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("open cluster member: %w", err), m.Close())
		}
	}()
	if err := m.open(ctx); err != nil {
		return nil, err
	}
	if err := m.metrics.register(c.Registerer, m.machine); err != nil {
		return nil, fmt.Errorf("register metrics: %w", err)
	}
	m.registered.Store(true)
	if !c.ReadOnly {
		if err := migrate(ctx, m); err != nil {
			return nil, err
		}
	}
	m.openSpace()
	m.logger.Info("cluster member is ready", "identity", m.me.Identity, "boot", m.boot.Number, "cluster", m.me.Cluster)
	return m, nil
}

// newMember returns a member with nothing opened yet. c must be validated.
func newMember(c Config) *Member {
	m := &Member{core: newCore(c), joining: make(chan struct{}, 1)}
	m.confirms = rounds{m: m, run: m.confirmOnce}
	m.chooseBackend()
	m.leaderChecks = rounds{m: m, run: m.backend.confirm}
	m.initLeases()
	return m
}

// Identity returns this node's permanent id: Config.Name plus a random suffix that was
// generated with the data directory.
func (m *Member) Identity() string { return m.me.Identity }

// Name returns the name that was configured when the data directory was made.
func (m *Member) Name() string { return m.me.Name }

// Boot returns the number of this start of the node; the first is 1.
func (m *Member) Boot() uint64 { return m.boot.Number }

// Nonce returns the random number that identifies this boot.
func (m *Member) Nonce() fragment.Nonce { return m.boot.nonce }

// ClusterID returns the id of the cluster.
func (m *Member) ClusterID() fragment.ClusterID { return m.me.cluster }

// Incarnation returns the cluster's incarnation.
func (m *Member) Incarnation() uint64 {
	var n uint64
	m.View(func(s *fsm.State) { n = s.Cluster().Incarnation })
	return n
}

// Applied returns the raft index of the last command applied here, which is
// what fragments carry in their headers.
func (m *Member) Applied() uint64 {
	var n uint64
	m.View(func(s *fsm.State) { n = s.AppliedIndex() })
	return n
}

// View calls f with the locally applied state. f must not keep or change the state, or call
// the member. It may keep the records that the state returns. No command is applied while f
// runs.
func (m *Member) View(f func(*fsm.State)) { m.machine.view(f) }

// Failed returns a channel that is closed when the member cannot continue. For example, a
// committed command is unknown to this version or breaks an invariant, or Raft's store cannot
// be written. The node must then stop; Err returns the cause.
func (m *Member) Failed() <-chan struct{} { return m.failed }

// Err returns nil until the member has failed, and then the cause, which matches ErrFailed.
func (m *Member) Err() error { return m.failure() }

// Close refuses new proposals, waits for those in flight and for the member's goroutines,
// stops Raft, and unlocks the data directory. Later calls return the result of the first.
func (m *Member) Close() error {
	m.closeOnce.Do(func() { m.closeErr = m.close() })
	return m.closeErr
}

func (m *Member) close() error {
	m.refuseSpawns()
	if err := m.backend.close(); err != nil {
		return fmt.Errorf("close cluster member: %w", err)
	}
	return nil
}
