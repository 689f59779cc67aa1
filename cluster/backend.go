package cluster

import (
	"context"
	"log/slog"

	"github.com/hashicorp/raft"
)

// backend keeps the log of a member's commands, and applies them to its state machine. The
// implementations are raftBackend, statelessBackend and readOnlyBackend. None of them knows the
// Member, which adds forwarding, retries and leases.
type backend interface {
	// submit puts a command into the log, and waits until it is applied.
	submit(command []byte) (index uint64, _ response, _ error)
	// confirm checks that this member leads and has applied all earlier commits. It returns the
	// term in which it leads.
	confirm(ctx context.Context) (term uint64, err error)
	// leads reports whether this member believes that it leads. It may be deposed already; only
	// confirm proves that it is not.
	leads() bool
	// leader returns the identity of the leader that this member knows of, or "". The backend
	// must have started.
	leader() string
	// servers returns the latest configuration of the group.
	servers() []raft.Server
	// contact returns a server's last response. For other servers it reports false unless this
	// member leads.
	contact(id raft.ServerID) (followerStatus, bool)
	// removeServer takes a server out of the configuration.
	removeServer(identity string) error
	// lastUrgent is Member.LastUrgent.
	lastUrgent() uint64
	// close ends the member's goroutines, unregisters its metrics and releases what is open. It
	// also works after a failed Open.
	close() error
}

// chooseBackend decides where the metadata are kept.
func (m *Member) chooseBackend() {
	switch {
	case m.config.ReadOnly:
		b := &readOnlyBackend{bucketBackend: bucketBackend{m.core}}
		m.backend = b
		m.open = func(ctx context.Context) error { return b.start(ctx, m.CheckIncarnation) }
		// It cannot ask the leader, so Confirm reads the bucket.
		m.confirms.run = func(ctx context.Context) (uint64, error) { return 0, b.catchUp(ctx) }
	case m.config.Stateless:
		b := &statelessBackend{bucketBackend: bucketBackend{m.core}}
		m.backend = b
		m.open = func(ctx context.Context) error { return m.openStateless(ctx, b) }
	default:
		m.group = &raftBackend{core: m.core}
		m.backend = m.group
		m.open = m.openRaft
	}
}

// core is the state that a Member and its backend share.
type core struct {
	*lifetime

	config  Config
	logger  *slog.Logger
	metrics *metrics
	machine *machine

	// The backend sets these while the member opens.
	me         self
	boot       boot
	startIndex uint64        // the index of the log's last entry when this boot began
	ready      chan struct{} // closed once the backend has started

	leadership leadership
	committed  chan struct{} // wakes the backend after this leader has committed a command
}

func newCore(config Config) *core {
	c := &core{
		config:    config,
		logger:    config.Logger,
		metrics:   newMetrics(),
		ready:     make(chan struct{}),
		committed: make(chan struct{}, 1),
	}
	c.lifetime = newLifetime(c.logger, c.metrics.failed)
	c.machine = newMachine(c.fail, c.metrics)
	return c
}

// started reports whether the backend is running. Calls from other nodes can arrive earlier.
func (c *core) started() bool {
	select {
	case <-c.ready:
		return true
	default:
		return false
	}
}
