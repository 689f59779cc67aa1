package cluster

import (
	"fmt"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
)

// These methods implement interfaces of package wal, which does not import this package.

// LeaseHeld is Lease(e).Held().
func (m *Member) LeaseHeld(e fragment.Epoch) bool { return m.Lease(e).Held() }

// LeaseChanged is Lease(e).Changed().
func (m *Member) LeaseChanged(e fragment.Epoch) <-chan struct{} { return m.Lease(e).Changed() }

// MayAttach returns nil if this node may take further logs. Otherwise the error says why not:
// its disk is nearly full, the other nodes cannot reach it, it is sick, or its clock is too far
// off to stamp entries.
func (m *Member) MayAttach() error {
	if err := m.Space(); err != nil {
		return err
	}
	if m.renewer.cutOff.Load() {
		return health.ErrCutOff
	}
	if v, sick := ownVerdict(m); sick {
		return &health.SickError{Verdict: v}
	}
	skew, ok := m.ClockSkew()
	switch {
	case ok:
		return nil
	case skew < 0:
		return fmt.Errorf("its clock is %v behind the leader's, at most %v is allowed", -skew, ClockSkewMax)
	}
	return fmt.Errorf("its clock is %v ahead of the leader's, at most %v is allowed", skew, ClockSkewMax)
}

// Fatal tells callers that the node must stop, without their importing this package.
func (e *RolledBackError) Fatal() bool { return true }

// Fatal tells callers that the node must stop, without their importing this package.
func (e *OverError) Fatal() bool { return true }
