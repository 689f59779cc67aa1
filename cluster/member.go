package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/wpd-io/wpd/cluster/internal/gossip"
	"github.com/wpd-io/wpd/cluster/internal/raftstore"
	"github.com/wpd-io/wpd/cluster/internal/raftstream"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/storage/metalog"
)

// Member is this node's part of the cluster. Open creates one.
type Member struct {
	config  Config
	logger  *slog.Logger
	metrics *metrics
	machine *machine

	// Open sets these in this order, and Close releases them in reverse.
	dir        *dataDir // nil: in memory
	stores     *raftstore.Stores
	me         self
	boot       boot
	startIndex uint64         // the last raft index on disk when this boot began
	founders   []founder      // the first voters, if this boot must bootstrap Raft
	gossip     *gossip.Gossip // nil on a node without a network, as are the next two
	streams    *raftstream.Layer
	verifier   *peerVerifier
	transport  raftTransport
	raft       *raft.Raft        // nil if one of the next two is set
	owner      *metalog.Owner    // of a stateless member
	follower   *metalog.Follower // of a read-only member
	ready      chan struct{}     // closed once raft is set
	covered    watermark         // the index of the newest snapshot

	logBusy, workBusy stall // time the current Raft log write and the current apply
	space             space
	joining           chan struct{}             // a lock that serializes join requests
	ledSince          atomic.Pointer[time.Time] // when it became leader; nil while it does not lead
	roster            roster
	life              context.Context // ends when closing is closed
	endLife           context.CancelFunc

	// Leadership, confirmations and leases; see initLeases.
	leadership   leadership
	followers    followerTracker
	confirms     rounds // batches calls of Confirm
	leaderChecks rounds // batches confirmations that this member leads
	leaseHolder  *leaseHolder
	renewer      *renewer
	leaseTable   *leaseTable
	prober       *prober                             // nil unless Config.Peers is a probe.Client
	gossiped     func(identity string) (grpc string) // a member's gRPC address according to gossip; may be nil

	lastConfirm atomic.Pointer[time.Time] // see LastConfirm

	// barrierTerm is the last term in which this member committed a barrier as leader.
	barrierTerm atomic.Uint64
	committed   chan struct{} // wakes propagateCommits after this leader has committed a command
	// slots bounds the proposals and confirmations under way.
	slots chan struct{}

	// registered is set once the metadata have caught up, so that their incarnation is final.
	registered atomic.Bool

	failed    chan struct{} // closed by the first fail
	failOnce  sync.Once
	cause     error // why it failed; set before failed is closed
	closing   chan struct{}
	closeOnce sync.Once
	closeErr  error

	// running counts the member's goroutines. mu ensures that none is added once Close waits
	// for them.
	running sync.WaitGroup
	mu      sync.Mutex
	closed  bool // guarded by mu
}

// slotsMax bounds how many calls wait for Raft at once, and so their goroutines and memory.
// Further calls block until a slot is free.
const slotsMax = 256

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
	switch {
	case c.ReadOnly:
		err = m.openReadOnly(ctx)
	case c.Stateless:
		err = m.openStateless(ctx)
	default:
		err = m.openRaft(ctx)
	}
	if err != nil {
		return nil, err
	}
	if err := m.metrics.register(c.Registerer, m.machine); err != nil {
		return nil, fmt.Errorf("register metrics: %w", err)
	}
	m.registered.Store(true)
	m.openSpace()
	m.logger.Info("cluster member is ready", "identity", m.me.Identity, "boot", m.boot.Number, "cluster", m.me.Cluster)
	return m, nil
}

// openRaft takes the steps that the package comment lists.
func (m *Member) openRaft(ctx context.Context) error {
	if err := m.openDisk(); err != nil {
		return err
	}
	if err := m.openNetwork(); err != nil {
		return err
	}
	if err := m.claim(ctx); err != nil {
		return err
	}
	if err := m.startRaft(); err != nil {
		return err
	}
	if err := m.awaitMembership(ctx); err != nil {
		return err
	}
	err := m.register(ctx)
	if errs.Has[*OverError](err) { // a conversion explains that better than a recovery
		return cmp.Or(m.refuseStatelessBucket(ctx), err)
	}
	return err
}

// newMember returns a member with nothing opened yet. c must be validated.
func newMember(c Config) *Member {
	m := &Member{
		config:    c,
		logger:    c.Logger,
		metrics:   newMetrics(),
		slots:     make(chan struct{}, slotsMax),
		ready:     make(chan struct{}),
		joining:   make(chan struct{}, 1),
		committed: make(chan struct{}, 1),
		failed:    make(chan struct{}),
		closing:   make(chan struct{}),
	}
	m.life, m.endLife = context.WithCancel(context.Background())
	m.machine = newMachine(m.fail, m.metrics)
	if m.config.PackExtents {
		m.machine.packExtents()
	}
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
func (m *Member) Err() error {
	select {
	case <-m.failed:
		return fmt.Errorf("%w: %w", ErrFailed, m.cause)
	default:
		return nil
	}
}

func (m *Member) fail(err error) {
	m.failOnce.Do(func() {
		m.cause = err
		m.metrics.failed.Set(1)
		close(m.failed)
		if errors.Is(err, ErrSuperseded) { // the end of every overlapping deploy
			m.logger.Warn("this instance is superseded, and must stop", "err", err)
			return
		}
		m.logger.Error("cluster member has failed, the node must stop", "err", err)
	})
}

// Close refuses new proposals, waits for those in flight and for the member's goroutines,
// stops Raft, and unlocks the data directory. Later calls return the result of the first.
func (m *Member) Close() error {
	m.closeOnce.Do(func() { m.closeErr = m.close() })
	return m.closeErr
}

func (m *Member) close() error {
	m.mu.Lock()
	m.closed = true
	m.mu.Unlock()
	var errs []error
	// The transport is closed first, so that no unstored vote is sent: see raftstore.FailStop.
	if m.transport != nil {
		errs = append(errs, m.transport.Close())
	} else if m.streams != nil {
		errs = append(errs, m.streams.Close())
	}
	close(m.closing)
	m.endLife()
	if m.gossip != nil {
		errs = append(errs, m.gossip.Close())
	}
	// Calls in flight must end before Raft does, because Raft never answers the requests that
	// are queued when it shuts down.
	m.running.Wait()
	if m.raft != nil {
		errs = append(errs, m.raft.Shutdown().Error())
	}
	m.metrics.Unregister()
	if m.stores != nil && m.Err() == nil {
		errs = append(errs, m.stores.CloseClean())
	} else if m.stores != nil {
		errs = append(errs, raftstore.Guard(m.stores.Close))
	}
	if m.dir != nil {
		errs = append(errs, m.dir.close())
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("close cluster member: %w", err)
	}
	return nil
}
