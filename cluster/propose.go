package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// enqueueTimeout bounds the wait until Raft accepts a proposal. Only a hanging disk causes
// such a wait.
const enqueueTimeout = 10 * time.Second

// Propose runs a command, made by one of fsm's constructors, and returns its result once it is
// committed, durable and applied here. It works at every member. A follower forwards the
// command to the leader, and waits for an election as long as ctx lasts. With an error the
// Result is zero, and the error says what happened:
//
//   - the state machine's refusal, unwrapped (*fsm.StaleError, fsm.ErrNotFound, …):
//     the command has changed nothing and never will;
//   - *fsm.LevelError: nothing was done, and won't be before the cluster is upgraded;
//   - ErrNotLeader, ErrBusy, ErrUnreachable, ErrRefused, ErrClosed, ErrFailed,
//     or an error of ctx alone: nothing was done;
//   - ErrUncertain: it may have been applied, or may still be. This includes
//     ctx ending while the command is in flight.
func (m *Member) Propose(ctx context.Context, c *fsmpb.Command) (fsm.Result, error) {
	begin := time.Now()
	r, err := m.propose(ctx, c)
	m.metrics.proposed(begin, err)
	return r, err
}

func (m *Member) propose(ctx context.Context, c *fsmpb.Command) (fsm.Result, error) {
	if err := m.usable(ctx); err != nil {
		return fsm.Result{}, err
	}
	if m.config.ReadOnly {
		return fsm.Result{}, ErrReadOnly
	}
	command, err := fsm.Encode(c)
	if err != nil {
		return fsm.Result{}, err
	}
	m.machine.view(func(s *fsm.State) { err = m.config.proposable(s, c) })
	if err != nil {
		return fsm.Result{}, err
	}
	var r fsm.Result
	err = m.retrying(ctx, func() error {
		var index uint64
		err := m.atLeader(ctx, forwardGrace, func() (err error) {
			_, r, err = m.commit(ctx, command)
			return err
		}, func(ctx context.Context, leader health.Callee) (err error) {
			index, err = m.config.Peers.Propose(ctx, leader, command)
			m.metrics.lease.forwarded("propose", err)
			return markUncertain(err)
		})
		if err == nil && index != 0 {
			r, err = m.awaitResult(ctx, index)
		}
		return err
	})
	if err != nil {
		return fsm.Result{}, err
	}
	return r, nil
}

// commit submits a command to the backend, and returns its index and result. This member
// must lead.
func (m *Member) commit(ctx context.Context, command []byte) (uint64, fsm.Result, error) {
	type outcome struct {
		index  uint64
		result fsm.Result
	}
	// The goroutine may outlive this call, so it shares nothing with it but
	// the channel.
	outcomes := make(chan outcome, 1)
	err := m.run(ctx, func() error {
		index, r, err := m.backend.submit(command)
		if err != nil {
			return err
		}
		m.noteCommit()
		outcomes <- outcome{index, r.result}
		return r.proposalErr()
	})
	var o outcome
	select {
	case o = <-outcomes:
	default:
	}
	return o.index, o.result, err
}

// proposalErr returns the error to report to the command's proposer.
func (r response) proposalErr() error {
	if r.err != nil {
		// The command is committed but was not applied here. A newer version may still apply
		// it.
		return &UncertainError{Err: r.err}
	}
	return r.result.Err
}

// awaitResult waits until the command at an index is applied here too, and returns its result.
func (m *Member) awaitResult(ctx context.Context, index uint64) (fsm.Result, error) {
	if err := m.await(ctx, index); err != nil {
		return fsm.Result{}, &UncertainError{Err: err}
	}
	r, ok := m.machine.resultAt(index)
	if !ok {
		return fsm.Result{}, &UncertainError{Err: errResultGone}
	}
	return r.result, r.proposalErr()
}

// errResultGone means that a command was applied, but its result is not in machine.results.
var errResultGone = errors.New("the command was applied, but this member no longer has its result")

// await returns once everything up to a raft index is applied here.
func (m *Member) await(ctx context.Context, index uint64) error {
	for {
		applied, raised := m.machine.applied.load()
		if applied >= index {
			return nil
		}
		select {
		case <-raised:
		case <-m.closing:
			return ErrClosed
		case <-m.failed:
			return m.Err()
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// Changed returns a channel that is closed when the next commands have been
// applied here.
func (m *Member) Changed() <-chan struct{} {
	_, raised := m.machine.applied.load()
	return raised
}

// ServePropose handles Peers.Propose. It refuses a command that is too large or unknown to
// this version, before the command reaches Raft.
func (m *Member) ServePropose(ctx context.Context, command []byte) (index uint64, err error) {
	if err := m.usable(ctx); err != nil {
		return 0, err
	}
	if _, err := fsm.Decode(command); err != nil {
		return 0, &RefusedError{Reason: "the command can't be read: " + err.Error()}
	}
	index, _, err = m.commit(ctx, command)
	if index != 0 {
		return index, nil // the caller reads the result from its own state machine
	}
	return 0, err
}

// Grant asks for a new chain for this boot of this node, and returns its epoch. After ErrUncertain, call Grant again:
// a chain that was granted but never used is sealed like any other.
func (m *Member) Grant(ctx context.Context, g fsm.Grant) (fragment.Epoch, error) {
	proposed := m.leaseHolder.clock.now()
	r, err := m.Propose(ctx, fsm.NewGrantChain(m.me.Identity, m.boot.Number, g))
	if err != nil {
		return 0, err
	}
	m.leaseHolder.granted(r.Epoch, proposed)
	return r.Epoch, nil
}
