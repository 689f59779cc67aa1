// Package retention trims logs to their age and size limits. It computes trim points from
// the logs' indexes and proposes them. The fsm then skips those of logs that were configured
// in between, and enforces holds.
//
// It remembers, per log, when the oldest entry is due and how large the log is. A pass
// therefore makes no request for a log that has nothing to expire.
package retention

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/wal/api"
)

// Meta is the replicated metadata. The contracts are those of cluster.Member.
type Meta interface {
	View(func(*fsm.State))
	Propose(ctx context.Context, c *fsmpb.Command) (fsm.Result, error)
	Identity() string
	Leads() bool
	ClockSkew() (skew time.Duration, ok bool)
}

// Logs reads the logs. The contracts are those of wal.Service.
type Logs interface {
	Tail(ctx context.Context, log fragment.LogID, level api.Level) (fragment.LSN, error)
	Rows(ctx context.Context, log fragment.LogID, from fragment.LSN, most int) ([]fragment.Row, error)
	StoredAt(ctx context.Context, log fragment.LogID, lsn fragment.LSN) (fragment.Micros, error)
	Read(ctx context.Context, r api.ReadRequest) (api.Stream, error)
}

// logsAtOnce is how many logs a pass examines together; each may wait for the store.
const logsAtOnce = 8

// Service applies retention on one node. Safe for concurrent use.
type Service struct {
	meta Meta
	logs Logs

	mu    sync.Mutex
	known map[fragment.LogID]known // of logs that have a limit
}

// New returns a Service. It does nothing by itself.
func New(meta Meta, logs Logs) *Service {
	return &Service{meta: meta, logs: logs, known: map[fragment.LogID]known{}}
}

// Run trims logs to their limits, and returns the trims that it proposed. With all it
// handles every log. Otherwise it handles those that this node writes and, on the leader,
// those that have no writer. A log that can't be examined stays as it is and does not hold
// up the others.
func (s *Service) Run(ctx context.Context, all bool) ([]fsm.Expiry, error) {
	now, expiries, err := s.pass(ctx, all, true)
	done := 0
	for some := range slices.Chunk(expiries, fsm.ExpiriesMax) {
		if _, failed := s.meta.Propose(ctx, fsm.NewExpire(now, some)); failed != nil {
			return expiries[:done], errors.Join(err, fmt.Errorf("retention: trim logs: %w", failed))
		}
		done += len(some)
	}
	return expiries, err
}

// Plan returns the trims that Run would propose for all logs now, and changes nothing.
// With an error, the trims of the other logs are still valid.
func (s *Service) Plan(ctx context.Context) ([]fsm.Expiry, error) {
	_, expiries, err := s.pass(ctx, true, false)
	return expiries, err
}

// pass computes the trims. remember says that the caller will propose them.
func (s *Service) pass(ctx context.Context, all, remember bool) (now fragment.Micros, expiries []fsm.Expiry, err error) {
	now = fragment.Micros(time.Now().UnixMicro())
	skew, clockOK := s.meta.ClockSkew() // after now, so that a jump in between is noticed
	var (
		g                errgroup.Group
		failed           int
		logErr, clockErr error
	)
	g.SetLimit(logsAtOnce)
	for _, t := range s.choose(all) {
		if remember && t.log.UnknownValuesFrom() != 0 { // the metadata would not trim it yet
			continue
		}
		t.now = now
		if age := t.log.Config.RetentionAge; age > 0 && clockOK {
			t.cutoff = max(now-age, 0)
		} else if age > 0 && clockErr == nil {
			clockErr = fmt.Errorf("retention: this node trims nothing by age while its clock is %v off the leader's", skew.Abs())
		}
		g.Go(func() error {
			before, err := t.point(ctx)
			s.mu.Lock()
			defer s.mu.Unlock()
			switch _, trimmed := errors.AsType[*api.TrimmedError](err); {
			case trimmed, errors.Is(err, api.ErrDeleted): // meanwhile; the next pass starts from there
			case err != nil:
				failed++
				logErr = cmp.Or(logErr, fmt.Errorf("log %q: %w", t.log.Name, err))
			default:
				if remember {
					s.known[t.log.ID] = t.known
				}
				if before > t.log.Start() {
					expiries = append(expiries, fsm.Expiry{Log: t.log.ID, Version: t.log.ConfigVersion, Before: before})
				}
			}
			return ctx.Err()
		})
	}
	if err := g.Wait(); err != nil {
		return now, nil, err
	}
	if failed > 0 {
		logErr = fmt.Errorf("retention: logs that could not be examined: %d, among them %w", failed, logErr)
	}
	slices.SortFunc(expiries, func(a, b fsm.Expiry) int { return cmp.Compare(a.Log, b.Log) })
	return now, expiries, errors.Join(clockErr, logErr)
}

// restoringLogs returns the logs whose restore from the trash has not finished. Their cursors may not hold yet.
func restoringLogs(m *fsm.State) map[fragment.LogID]bool {
	logs := map[fragment.LogID]bool{}
	for item := range m.Trash() {
		if item.Restored == 0 {
			continue
		}
		for p := range item.Logs {
			logs[item.Restored+fragment.LogID(p)] = true
		}
	}
	return logs
}

// choose returns the logs of a pass, and forgets those that have no limit any more.
func (s *Service) choose(all bool) (chosen []*trimmer) {
	leads, me := s.meta.Leads(), s.meta.Identity()
	limited := map[fragment.LogID]bool{}
	s.meta.View(func(m *fsm.State) {
		restoring := restoringLogs(m)
		pauses := make(topicPauses)
		for l := range m.Logs("") {
			if l.Config.RetentionAge == 0 && l.Config.RetentionBytes == 0 || restoring[l.ID] || pauses.has(l) {
				continue
			}
			empty := len(l.Extents)+len(l.Shared()) == 0 && l.Base == nil
			if empty {
				continue
			}
			limited[l.ID] = true
			_, c, attached := m.Attached(l)
			mine := attached && c.State == fsm.ChainOpen && c.Node == me
			if all || mine || !attached && leads {
				// Only its writer knows all that a log has acknowledged.
				level := api.Level{Linearizable: attached && !mine, Uploaded: true, Stable: true}
				chosen = append(chosen, &trimmer{logs: s.logs, log: l, level: level})
			}
		}
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.known, func(id fragment.LogID, _ known) bool { return !limited[id] })
	for _, t := range chosen {
		t.known = s.known[t.log.ID]
		if t.base != t.log.Base.ID() {
			t.known = known{base: t.log.Base.ID()}
		}
	}
	return chosen
}
