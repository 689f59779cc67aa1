// Package retention trims logs to their age and size limits. It computes trim points from
// the logs' indexes and proposes them. The fsm then skips those of logs that were configured
// in between, and enforces holds.
//
// Its [Agenda] remembers, per log, when the oldest entry is due and how large the log is. A pass
// therefore does not look at an idle log that has nothing to expire. Compaction by key uses an
// Agenda too.
package retention

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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
	FreezeApplied() (*fsm.Frozen, error)
	Identity() string
	Leads() bool
	View(func(*fsm.State))
	Propose(ctx context.Context, c *fsmpb.Command) (fsm.Result, error)
	ClockSkew() (skew time.Duration, ok bool)
}

// Logs reads the logs. The contracts are those of wal.Service.
type Logs interface {
	Tail(ctx context.Context, log fragment.LogID, level api.Level) (fragment.LSN, time.Duration, error)
	Rows(ctx context.Context, log fragment.LogID, from fragment.LSN, most int) ([]fragment.Row, error)
	StoredAt(ctx context.Context, log fragment.LogID, lsn fragment.LSN) (fragment.Micros, error)
	Read(ctx context.Context, r api.ReadRequest) (api.Stream, error)
}

// logsAtOnce is how many logs a pass examines together; each may wait for the store.
const logsAtOnce = 8

// Service applies retention on one node. Only one Run may be active at a time; Plan may run beside it.
type Service struct {
	meta   Meta
	logs   Logs
	trash  Trash
	agenda *Agenda[known]
}

// New returns a Service. It does nothing by itself.
func New(meta Meta, logs Logs, trash Trash, grown Grown) *Service {
	return &Service{meta: meta, logs: logs, trash: trash, agenda: NewAgenda[known](AgendaConfig{Meta: meta, Grown: grown, Match: limited})}
}

// limited reports whether a log has a limit, and may have entries.
func limited(l *fsm.Log) bool {
	hasLimit := l.Config.RetentionAge != 0 || l.Config.RetentionBytes != 0
	return hasLimit && (len(l.Extents)+len(l.Shared()) > 0 || l.Base != nil)
}

// Run trims logs to their limits, and returns the trims that it proposed. With all it
// handles every log. Otherwise it handles those that this node writes and, on the leader,
// those that have no writer. A log that can't be examined stays as it is and does not hold
// up the others.
func (s *Service) Run(ctx context.Context, all bool) ([]fsm.Expiry, error) {
	now, expiries, err := s.pass(ctx, all, true)
	final, undoable := s.splitAfterGap(now, expiries)
	done, failed := s.trimThroughTrash(ctx, undoable)
	err = errors.Join(err, failed)
	for some := range slices.Chunk(final, fsm.ExpiriesMax) {
		if _, failed := s.meta.Propose(ctx, fsm.NewExpire(now, some)); failed != nil {
			return done, errors.Join(err, fmt.Errorf("retention: trim logs: %w", failed))
		}
		done = append(done, some...)
	}
	return done, err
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
	round, err := s.agenda.Begin(now, AgendaScope{Others: all, Preview: !remember})
	if err != nil {
		return now, nil, fmt.Errorf("retention: %w", err)
	}
	var (
		mu               sync.Mutex
		g                errgroup.Group
		failed           int
		logErr, clockErr error
	)
	if !clockOK && round.Any(func(l *fsm.Log) bool { return l.Config.RetentionAge > 0 }) {
		clockErr = fmt.Errorf("retention: this node trims nothing by age while its clock is %v off the leader's", skew.Abs())
	}
	g.SetLimit(logsAtOnce)
	restoring := restoringLogs(round.State)
	pauses := make(topicPauses)
	for l, k := range round.Logs(ctx) {
		refused := remember && l.UnknownValuesFrom() != 0 // the metadata would not trim it yet
		if refused || restoring[l.ID] || pauses.has(l) {
			continue // it stays due
		}
		if k.base != l.Base.ID() {
			k = known{base: l.Base.ID()}
		}
		// Only its writer knows all that a log has acknowledged.
		_, _, attached := round.State.Attached(l)
		level := api.Level{Linearizable: attached && !round.Handles(l), Uploaded: true, Stable: true}
		t := &trimmer{logs: s.logs, log: l, level: level, now: now, known: k}
		if age := l.Config.RetentionAge; age > 0 && clockOK {
			t.cutoff = max(now-age, 0)
		}
		g.Go(func() error {
			before, err := t.point(ctx)
			mu.Lock()
			defer mu.Unlock()
			switch _, trimmed := errors.AsType[*api.TrimmedError](err); {
			case trimmed, errors.Is(err, api.ErrDeleted): // meanwhile; the next pass starts from there
			case err != nil:
				failed++
				logErr = cmp.Or(logErr, fmt.Errorf("log %q: %w", t.log.Name, err))
			default:
				round.Done(l, t.nextDue(), t.known)
				if before > t.log.Start() {
					expiries = append(expiries, fsm.Expiry{Log: t.log.ID, Version: t.log.ConfigVersion, Before: before})
				}
			}
			return ctx.Err()
		})
	}
	if err := cmp.Or(g.Wait(), ctx.Err()); err != nil {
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
