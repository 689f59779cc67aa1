package txncoordinator

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc/peer"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

const checkedTail fragment.LSN = 5

// checkedLogs is the writers of logs whose tail is always checkedTail.
type checkedLogs struct {
	Router
	txn.Logs
}

func newCheckedLogs() *Service {
	return &Service{cfg: Config{Router: &checkedLogs{}}}
}

func (l *checkedLogs) Participant() txn.Logs { return l }

func (l *checkedLogs) CheckPart(_ context.Context, _ txn.Producer, part api.AtomicPart) error {
	if part.IfTail != 0 && part.IfTail != checkedTail {
		return &api.TailError{Want: part.IfTail, Tail: checkedTail}
	}
	return nil
}

func (l *checkedLogs) Transact(ctx context.Context, _ fragment.LogID, q *peerv1.TransactRequest, here peer.TransactFunc) (*peerv1.TransactResponse, error) {
	return here(ctx, q)
}

// conditional returns an append to two logs. The condition on the first holds.
func conditional(first, second fragment.LogID, secondTail fragment.LSN) atomicAppend {
	parts := []api.AtomicPart{{Log: first, IfTail: checkedTail}, {Log: second, IfTail: secondTail}}
	return atomicAppend{AtomicRequest: api.AtomicRequest{Parts: parts}, logNames: []string{"first", "second"}}
}

// passCheck returns the reserved logs, and how long the check has waited in fake time.
func passCheck(t *testing.T, s *Service, producer int64, req atomicAppend) ([]fragment.LogID, time.Duration) {
	t.Helper()
	began := time.Now()
	reserved, err := s.checkParts(t.Context(), txn.Producer{ID: producer}, req)
	require.NoError(t, err)
	return reserved, time.Since(began)
}

func TestRefusedCheckKeepsNoReservation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newCheckedLogs()
		_, err := s.checkParts(t.Context(), txn.Producer{ID: 1}, conditional(1, 2, checkedTail-1))
		require.EqualError(t, err, "log second: tail is 5, not 4")
		require.Empty(t, s.reservations.byLog)
	})
}

func TestCheckOutwaitsAnAbandonedReservation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newCheckedLogs()
		passCheck(t, s, 1, conditional(1, 2, checkedTail))

		reserved, waited := passCheck(t, s, 2, conditional(3, 2, 0))
		require.Equal(t, []fragment.LogID{3}, reserved)
		require.Zero(t, waited, "a part without a condition ignores reservations")

		reserved, waited = passCheck(t, s, 3, conditional(4, 2, checkedTail))
		require.ElementsMatch(t, []fragment.LogID{2, 4}, reserved)
		require.GreaterOrEqual(t, waited, reservationLife)

		s.reservations.dropExpired()
		require.Len(t, s.reservations.byLog, 2)
	})
}

func TestReservationsRefuseNoAppend(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newCheckedLogs()
		lasting := reservation{holder: txn.Producer{ID: 1}, tail: checkedTail, expires: time.Now().Add(time.Hour)}
		s.reservations.byLog = map[fragment.LogID]reservation{2: lasting}
		reserved, waited := passCheck(t, s, 2, conditional(1, 2, checkedTail))
		require.Equal(t, []fragment.LogID{1}, reserved)
		require.GreaterOrEqual(t, waited, reservePatience)
		require.True(t, s.reservations.reserve(2, checkedTail+1, txn.Producer{ID: 3}), "the tail has moved")
	})
}
