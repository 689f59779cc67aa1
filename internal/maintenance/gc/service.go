// Package gc runs the cycles of garbage collection, which give space in the bucket back. It runs these steps on a
// node, in the background and when an operator asks:
//
//   - Retention trims logs to their limits: package wal/retention.
//   - The trash loses the items that have outlived its window.
//   - Cleaning compacts logs by key: package internal/maintenance/keycompact.
//   - Compaction copies a chain's live batches into packs: package internal/maintenance/compaction.
//   - Collection deletes the objects that are dead: package gc/collect.
//
// Beside them, [Survey] forecasts what a cycle would delete, gc/reserve keeps disk space for
// a cycle, and gc/save writes checkpoints between cycles.
//
// In the background each node trims the logs and compacts the chains that it writes. The
// leader also trims the logs that have no writer, purges the trash, compacts and retires sealed
// chains, writes checkpoints and deletes garbage. That division only avoids double work: every
// step is safe on any node, beside any other.
package gc

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/maintenance/compaction"
	"github.com/wpd-io/wpd/internal/maintenance/gc/collect"
	"github.com/wpd-io/wpd/internal/maintenance/gc/reserve"
	"github.com/wpd-io/wpd/internal/maintenance/keycompact"
	"github.com/wpd-io/wpd/internal/telemetry"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/retention"
	"github.com/wpd-io/wpd/wal/trash"
)

// Meta is the replicated metadata. The contracts are those of cluster.Member.
type Meta interface {
	compaction.Meta
	Changed() <-chan struct{}
	FreezeApplied() (*fsm.Frozen, error)
	CheckIncarnation(ctx context.Context) error
	Identity() string
	Leads() bool
}

// Config is what a Service works with.
type Config struct {
	// Store must not repeat a create for ever: see reserve.Store.FailFast.
	Store collect.Store
	Meta  Meta
	// Space is the disk under Store; nil: it is never full.
	Space Space
	// Interval is the pause between two background cycles; it must be positive.
	Interval time.Duration
	// DeletesPerSec bounds the deletions; 0: no limit.
	DeletesPerSec int
	// Retention trims logs to their limits: all logs, or this node's share. It returns the
	// trims. nil: nothing is trimmed.
	Retention func(ctx context.Context, all bool) ([]fsm.Expiry, error)
	// Rows is that of collect.Guard.
	Rows func(ctx context.Context, log fragment.LogID, from fragment.LSN, most int) ([]fragment.Row, error)
	// Cleaner compacts logs by key; nil: none is.
	Cleaner *keycompact.Cleaner
	// Restores finishes interrupted restores before their items leave the trash; nil: none is finished.
	Restores trash.Finisher
	// Gaps is the node's watch for gaps in time; nil: the Service has its own.
	Gaps *trash.GapWatch
	// ClockSkew is that of cluster.Member; nil: the clock agrees with the leader's.
	ClockSkew func() (skew time.Duration, ok bool)
	// Unsaved says why the checkpoints between cycles fail, as save.Saver.Err does; nil: none are written.
	Unsaved func() error
	// Compaction is passed on; its Store, Meta and Logger are filled in.
	Compaction compaction.Config
	Logger     *slog.Logger // nil: silent
}

// Report says what a cycle did.
type Report struct {
	Trimmed    uint64 // logs, by retention
	Cleaning   keycompact.Stats
	Compaction compaction.Stats
	Retired    uint64 // chains
	Deleted    collect.Result

	PurgedItems uint64 // of the trash
}

// firstCycle is the longest wait for the first cycle, so that a process that is restarted
// often frees space too.
const firstCycle = time.Minute

// backgroundCycle lets the background purge any item of the trash if a full disk needs that.
var backgroundCycle = logservice.EmptyingCycle

// Service frees space for one node. Safe for concurrent use.
type Service struct {
	cfg     Config
	started time.Time
	deletes *rate.Limiter
	metrics *metrics
	uncut   compaction.Uncut // for surveys
	paused  *fsm.Selection   // the logs whose retention is paused

	store *countingStore
	// cleaning holds one while the Cleaner runs. That can take hours, so it does not take the turn.
	cleaning chan struct{}

	compacting chan struct{} // holds one while a cycle or the compaction between cycles may use compactor
	compactor  *compaction.Compactor

	turn      chan struct{}     // holds one while a cycle runs
	collector collect.Collector // belongs to that cycle
	recorded  checkpoint.ID     // and this: the last checkpoint written here
	guarded   bool              // and this: the guard is in the bucket
	purged    time.Time         // and this: see purgeDue
	// misdated belongs to that cycle too. It has the items of the trash that are dated in the future, and when each was first seen.
	misdated map[fragment.LogID]time.Time

	// shortage is what the last attempt to make room has left, if space is short ever since; otherwise nil.
	shortage atomic.Pointer[shortage]
	// sparedBytes is the size of the trash if that attempt has spared it as too small for the shortfall; otherwise 0.
	sparedBytes atomic.Int64

	mu      sync.Mutex
	lastErr error
}

// New returns a Service. The caller runs its [Service.Jobs].
func New(c Config) *Service {
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	c.Gaps = cmp.Or(c.Gaps, trash.NewGapWatch())
	store := &countingStore{Store: c.Store}
	c.Store = store
	c.Meta = failFastMeta{c.Meta, c.Space}
	c.Compaction.Store, c.Compaction.Meta, c.Compaction.Logger = c.Store, c.Meta, c.Logger
	limit := rate.Inf
	if c.DeletesPerSec > 0 {
		limit = rate.Limit(c.DeletesPerSec)
	}
	s := &Service{
		cfg: c, started: time.Now(), deletes: rate.NewLimiter(limit, max(c.DeletesPerSec/10, 1)), metrics: newMetrics(), paused: fsm.Select(retention.Paused),
		store: store, cleaning: make(chan struct{}, 1), turn: make(chan struct{}, 1),
		compacting: make(chan struct{}, 1), compactor: compaction.New(c.Compaction),
	}
	s.collector.Guard = &collect.Guard{View: c.Meta.View, Confirm: c.Meta.Confirm, Rows: c.Rows, Pace: s.compactor.Pace}
	return s
}

// Collectors returns the metrics, for the caller to register.
func (s *Service) Collectors() []prometheus.Collector {
	set := telemetry.Metrics{All: slices.Clip(s.metrics.All)}
	set.Flag("wpd_gc_paused", "1 while compaction and deletion are paused. No space is freed until wpd gc resume.", func() bool { return s.collection().Paused })
	set.Flag("wpd_gc_checkpoint_failing", "1 while this node leads and cannot write the latest holds, forks and settings to the bucket. wpd status says why.", func() bool { return s.unsaved() != nil })
	set.GaugeFunc("wpd_trash_items", "Items in the trash. wpd du says how much space they keep.", func() float64 {
		items, _ := s.Trash()
		return float64(items)
	})
	set.GaugeFunc("wpd_trash_window_seconds", "How long the trash keeps an item. 0 means that it is off.", func() float64 {
		_, window := s.Trash()
		return window.Seconds()
	})
	return set.All
}

// Jobs returns the work of the background: a cycle every Interval, and beside it the Cleaner and the compaction of
// recent fragments.
func (s *Service) Jobs() []jobs.Job {
	wakeCleaner := make(chan struct{}, 1)
	pause := min(s.cfg.Interval, firstCycle)
	cycles := jobs.Job{
		Name: jobs.Collection,
		Wait: func(ctx context.Context) error { return s.sleep(ctx, pause) },
		Round: func(ctx context.Context) {
			pause = s.cfg.Interval
			err := s.inTurn(ctx, &Report{}, s.withRoom(backgroundCycle, s.background))
			s.record(ctx, err)
			if err != nil && ctx.Err() == nil {
				s.cfg.Logger.Warn("garbage collection", "err", adviseQuota(err))
			}
			if s.staysFull() && len(wakeCleaner) == 0 {
				wakeCleaner <- struct{}{}
			}
		},
	}
	if s.cfg.Cleaner == nil {
		return []jobs.Job{cycles, s.recentJob()}
	}
	return []jobs.Job{cycles, s.recentJob(), s.cleanerJob(wakeCleaner)}
}

// Collect does a whole cycle for the whole cluster now, and returns when the space is free. It leaves the items
// of the trash that are within the window, unless the disk is full and the cycle spares none; see EmptyTrash.
// Errors: api.ErrGCPaused, and what went wrong on the way; the report is valid then too.
func (s *Service) Collect(ctx context.Context, cycle logservice.Cycle) (Report, error) {
	if err := s.CanCollect(ctx); err != nil {
		return Report{}, s.recordIfFull(ctx, err)
	}
	var r Report
	err := s.cleanAndFree(ctx, &r, cycle)
	s.record(ctx, err)
	return r, adviseQuota(err)
}

// CanCollect returns the error with which Collect would refuse to begin.
func (s *Service) CanCollect(ctx context.Context) error {
	if err := s.cfg.Meta.Confirm(ctx); err != nil {
		return err
	}
	return s.unlessPaused()
}

// Confirm brings this node's metadata up to date. It does not wait for a full bucket. Errors: reserve.ErrFull, among others.
func (s *Service) Confirm(ctx context.Context) error { return s.cfg.Meta.Confirm(ctx) }

// SetPaused pauses or resumes compaction and deletion on all nodes. Requests that are
// under way complete.
func (s *Service) SetPaused(ctx context.Context, paused bool) error {
	if err := s.cfg.Meta.Confirm(ctx); err != nil {
		return err
	}
	_, err := s.cfg.Meta.Propose(ctx, fsm.NewPauseCollection(paused))
	return err
}

// Status says whether a cycle or a cleaning runs on this node, and why its last one
// or its last checkpoint failed.
func (s *Service) Status() (running bool, lastErr error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if lastErr = s.lastErr; lastErr == nil && s.cfg.Cleaner != nil {
		lastErr = s.cfg.Cleaner.Err()
	}
	return len(s.turn) > 0 || len(s.cleaning) > 0, errors.Join(lastErr, s.unsaved())
}

func (s *Service) unsaved() error {
	if s.cfg.Unsaved == nil {
		return nil
	}
	return s.cfg.Unsaved()
}

// inTurn runs steps once no other cycle does.
func (s *Service) inTurn(ctx context.Context, r *Report, steps func(context.Context, *Report) error) error {
	for _, lock := range []chan struct{}{s.turn, s.compacting} {
		select {
		case lock <- struct{}{}:
			defer func() { <-lock }()
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return steps(ctx, r)
}

// record notes the outcome of a cycle, unless ctx has ended it.
func (s *Service) record(ctx context.Context, err error) {
	if ctx.Err() != nil {
		return
	}
	s.metrics.ended(err)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastErr = adviseQuota(err)
}

// recordIfFull counts a cycle as failed that cannot even begin for lack of space. It returns the error for the caller.
func (s *Service) recordIfFull(ctx context.Context, err error) error {
	if errors.Is(err, reserve.ErrFull) {
		s.record(ctx, err)
	}
	return adviseQuota(err)
}

func (s *Service) collection() (c fsm.Collection) {
	s.cfg.Meta.View(func(m *fsm.State) { c = m.Collection() })
	return c
}

func (s *Service) unlessPaused() error {
	if s.collection().Paused {
		return api.ErrGCPaused
	}
	return nil
}
