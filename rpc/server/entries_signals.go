package server

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/wal/api"
)

// readSignals is what the responses of ReadEntries and FilterEntries tell of the read's progress.
type readSignals struct {
	caughtUpAt fragment.LSN // 0: the client has not asked
	closed     bool         // the read has reached the end of a closed log
}

// newReadSignals must run before the read is opened, or one without follow could end before the tail that it gets.
func (s *Server) newReadSignals(ctx context.Context, log fragment.LogID, m entriesRequest) (*readSignals, error) {
	if !m.GetReportCaughtUp() {
		return &readSignals{}, nil
	}
	if m.GetBackward() {
		return nil, fmt.Errorf("%w: report_caught_up is for a read that goes forward", api.ErrInvalid)
	}
	level := rpc.LevelFrom(levelOf(ctx, m.GetLevel()))
	level.Stable = !level.Linearizable // a reader that accepts less does not wait for open transactions
	tail, _, err := s.logs.Tail(ctx, log, level)
	if err != nil {
		return nil, s.sendAway(err)
	}
	return &readSignals{caughtUpAt: max(tail, level.AtLeast+1)}, nil
}

// caughtUp returns that field of the response that ends before an LSN.
func (s *readSignals) caughtUp(next fragment.LSN) *bool {
	if s.caughtUpAt == 0 {
		return nil
	}
	return new(next >= s.caughtUpAt)
}
