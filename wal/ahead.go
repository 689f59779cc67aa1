package wal

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/logtime"
)

// LogAhead is a log whose new entries get a time in the future, because an earlier entry has it.
type LogAhead struct {
	Name string
	Time time.Time
}

// LogsAhead returns such logs by name. It knows those that this node writes, and those without a
// writer that it has read or applied retention to since it started.
func (s *Service) LogsAhead() (ahead []LogAhead) {
	now := fragment.Micros(time.Now().UnixMicro())
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, l := range s.logs {
		l.mu.Lock()
		if logtime.Ahead(l.time, now) && !fsm.Internal(l.name) {
			ahead = append(ahead, LogAhead{l.name, time.UnixMicro(int64(l.time))})
		}
		l.mu.Unlock()
	}
	slices.SortFunc(ahead, func(a, b LogAhead) int { return cmp.Compare(a.Name, b.Name) })
	return ahead
}

// headReadBytes is more than the head of any object.
const headReadBytes = 512

// StoredAt returns the time of the writer's clock when it made the fragment that holds an LSN.
// It is 0 if that is unknown: the entry is in a pack, or its fragment is missing or damaged.
// Errors: those of Rows.
func (s *Service) StoredAt(ctx context.Context, id fragment.LogID, lsn fragment.LSN) (t fragment.Micros, err error) {
	l, err := s.log(ctx, id)
	if err != nil {
		return 0, err
	}
	err = s.retryStale(ctx, func() error {
		at, rows, err := s.rows(ctx, l, lsn, 1)
		if err != nil || len(rows) == 0 || rows[0].Lost || !rows[0].Job.IsZero() {
			return err
		}
		chain, n := at.view.Chain, rows[0].N
		b, _, err := s.cfg.Store.ReadRange(ctx, fragment.ChainKey(chain.Epoch, n), 0, headReadBytes)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return unserved(err, "read the time of LSN %d of log %q", lsn, l.name)
		}
		if h, err := fragment.DecodeHead(b); err == nil && h.Kind == fragment.KindFragment && h.Cluster == chain.Cluster && h.Epoch == chain.Epoch && h.N == n {
			t = h.Time
		}
		return nil
	})
	return t, err
}
