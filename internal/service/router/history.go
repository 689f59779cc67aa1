package router

import (
	"context"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
)

// A mark is right only if this node's metadata know the extent of the entry before it. That holds for all that the node
// reads itself. But another node may answer from an extent that is newer, so its answers carry its own mark.

// catchUpWait bounds the wait for the metadata that another node has answered from.
const catchUpWait = time.Second

// marksAhead has the highest mark that another node has sent for a log, if this node could not catch up with it.
// That needs a log that moves while this node reaches its writer but not the leader, so there are hardly ever any.
type marksAhead struct {
	mu    sync.Mutex
	byLog map[fragment.LogID]api.HistoryMark
}

func (a *marksAhead) add(log fragment.LogID, mark api.HistoryMark) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.byLog == nil {
		a.byLog = make(map[fragment.LogID]api.HistoryMark)
	}
	if mark.Next > a.byLog[log].Next {
		a.byLog[log] = mark
	}
}

// has reports whether a mark of the log is still ahead of m. It forgets one that is not.
func (a *marksAhead) has(m *fsm.State, log fragment.LogID) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	mark, ok := a.byLog[log]
	if ok && positions.Contradicts(m, log, mark) {
		return true
	}
	delete(a.byLog, log)
	return false
}

// HistoryAt implements logservice.Node.
func (s *Router) HistoryAt(log fragment.LogID, next fragment.LSN) (mark api.HistoryMark) {
	if s.Local() == nil {
		return mark
	}
	s.meta.View(func(m *fsm.State) {
		if !s.marksAhead.has(m, log) {
			mark = positions.MarkAt(m, log, next)
		}
	})
	return mark
}

// noteWritersMark must be called before a position that another node has told goes to a client. If this node cannot
// catch up with that one, the log's positions have no marks until it has.
func (s *Router) noteWritersMark(ctx context.Context, log fragment.LogID, mark api.HistoryMark) {
	var lags, hasFailed bool
	s.meta.View(func(m *fsm.State) {
		lags = positions.Contradicts(m, log, mark)
		hasFailed = lags && s.marksAhead.has(m, log)
	})
	if !lags {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpWait)
	defer cancel()
	if hasFailed || s.meta.Confirm(ctx) != nil {
		s.marksAhead.add(log, mark)
	}
}

// readInHistory is read with the check of r.History. That comes last, so that it sees every append that has passed the start.
func (s *Router) readInHistory(ctx context.Context, logs *wal.Service, r api.ReadRequest) (api.Stream, error) {
	mark := r.History
	r.History = api.HistoryMark{}
	stream, err := s.read(ctx, logs, r)
	if err != nil && !errs.Has[*api.TrimmedError](err) { // the way on after a trim would join two histories
		return nil, err
	}
	if refusal := s.checkHistory(ctx, r.Log, mark); refusal != nil {
		if err == nil {
			_ = stream.Close() // it only frees
		}
		return nil, refusal
	}
	return stream, err
}

// checkHistory is positions.CheckMark.
func (s *Router) checkHistory(ctx context.Context, log fragment.LogID, mark api.HistoryMark) error {
	if mark.Chain == 0 {
		return nil
	}
	return positions.CheckMark(ctx, s.positionsCluster(), log, mark)
}

// CheckHistory implements httpapi.Logs.
func (s *Streams) CheckHistory(ctx context.Context, log fragment.LogID, mark api.HistoryMark) error {
	return s.router.checkHistory(ctx, log, mark)
}
