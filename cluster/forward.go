package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
)

var (
	// ErrUnreachable means that a member could not be reached, and that
	// nothing was done: the call was not even sent.
	ErrUnreachable = errors.New("the member can't be reached")

	// ErrRefused is matched by *RefusedError.
	ErrRefused = errors.New("the leader refuses")
)

// RefusedError means that the leader refused a request, and that nothing was done. It matches
// ErrRefused.
type RefusedError struct{ Reason string }

func (e *RefusedError) Error() string { return ErrRefused.Error() + ": " + e.Reason }

func (e *RefusedError) Unwrap() error { return ErrRefused }

const (
	// forwardTimeout bounds one call to the leader. It exceeds enqueueTimeout, so that a busy
	// leader has time to return ErrBusy.
	forwardTimeout = enqueueTimeout + 2*time.Second
	// forwardGrace is how long a proposal or a renewal may continue after leadership has changed.
	// The response may already be on its way, and it spares the caller an uncertain outcome. Other
	// calls are repeated at once, because the old leader may be silent.
	forwardGrace = time.Second

	retryMin = 20 * time.Millisecond
	retryMax = 500 * time.Millisecond
)

// retrying calls f, and repeats it if nothing was done because the leader changed, was busy or
// was unreachable. It retries when leadership changes, or after a backoff. If ctx ends, the
// error includes f's last one.
func (m *Member) retrying(ctx context.Context, f func() error) error {
	backoff := retry.Backoff{Min: retryMin, Max: retryMax}
	for n := 0; ; n++ {
		if err := m.usable(ctx); err != nil {
			return err
		}
		_, changed := m.leader()
		err := f()
		if !m.mayRetry(err) {
			return err
		}
		timer := time.NewTimer(backoff.Delay(n))
		select {
		case <-changed:
		case <-timer.C:
		case <-m.closing:
		case <-m.failed:
		case <-ctx.Done():
			timer.Stop()
			return fmt.Errorf("%w: %w", err, context.Cause(ctx))
		}
		timer.Stop()
	}
}

func (m *Member) mayRetry(err error) bool {
	if errors.Is(err, ErrNotLeader) {
		return true
	}
	// A single node has no other leader to wait for.
	return m.config.networked() && !errors.Is(err, ErrUncertain) &&
		(errors.Is(err, ErrBusy) || errors.Is(err, ErrClosed) || errors.Is(err, ErrUnreachable))
}

// atLeader makes one attempt at the leader. It calls local if this member leads, and otherwise
// remote with the leader's gRPC address. remote is canceled once leadership has changed and grace
// has passed.
func (m *Member) atLeader(ctx context.Context, grace time.Duration, local func() error, remote func(context.Context, health.Callee) error) error {
	identity, changed := m.leader()
	if identity == m.me.Identity {
		return local()
	}
	addr := m.addressOf(identity)
	if addr == "" || m.config.Peers == nil {
		return &NotLeaderError{Leader: identity}
	}
	ctx, cancel := context.WithTimeout(ctx, forwardTimeout)
	var watching sync.WaitGroup
	watching.Go(func() {
		defer cancel()
		m.awaitChange(ctx, changed, grace)
	})
	err := remote(ctx, health.Callee{Identity: identity, Addr: addr})
	cancel()
	watching.Wait()
	return err
}

// awaitChange returns when a call to the leader should be canceled: grace after a
// change of leadership, or when the member stops.
func (m *Member) awaitChange(ctx context.Context, changed <-chan struct{}, grace time.Duration) {
	select {
	case <-ctx.Done():
		return
	case <-m.closing:
		return
	case <-m.failed:
		return
	case <-changed:
	}
	timer := time.NewTimer(grace)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-m.closing:
	case <-m.failed:
	case <-timer.C:
	}
}

// addressOf returns a member's gRPC address, or "" if it is unknown. It falls back to gossip,
// which learns of a new node before the metadata does.
func (m *Member) addressOf(identity string) (addr string) {
	if identity == "" {
		return ""
	}
	m.View(func(s *fsm.State) {
		if n, ok := s.Node(identity); ok {
			addr = n.GRPC
		}
	})
	if addr == "" && m.gossiped != nil {
		addr = m.gossiped(identity)
	}
	return addr
}

// markUncertain classifies the error of a remote call with side effects. Unless the error
// proves that nothing was done, it becomes an *UncertainError.
func markUncertain(err error) error {
	switch {
	case err == nil, errors.Is(err, ErrUncertain):
		return err
	case errors.Is(err, ErrNotLeader), errors.Is(err, ErrBusy), errors.Is(err, ErrClosed),
		errors.Is(err, ErrUnreachable), errors.Is(err, ErrRefused):
		return err
	}
	return &UncertainError{Err: err}
}

// markRetryable classifies the error of a remote call without side effects. Any failure but a
// refusal or ErrNotLeader becomes ErrUnreachable, so that the call is repeated.
func markRetryable(err error) error {
	if err == nil || errors.Is(err, ErrNotLeader) || errors.Is(err, ErrRefused) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrUnreachable, err)
}
