package wal

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/encryption"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/reading"
	"github.com/wpd-io/wpd/wal/scrub"
	"github.com/wpd-io/wpd/wal/snapshots"
	"github.com/wpd-io/wpd/wal/tasks"
)

// Service is this node's logs. The router makes a logservice.Logs of it.
type Service struct {
	cfg      Config
	tasks    *tasks.Group
	meta     *metadata.Client
	chains   *chains.Set
	logs     *logTable
	reads    *reading.Service
	times    timeIndexer
	keys     *encryption.Keys
	values   ValueSpans
	saving   snapshots.Unfinished
	scrub    *scrub.Scrubber
	cache    *segment.Cache
	segments *segment.Metrics
	metrics  *metrics
	topics   *localTopics
	forks    *forkPlanner
	trash    *Trash
	draining atomic.Bool
	reports  reports
	attaches attaches
	fellBack chan struct{} // wakes watchFallback
}

// Open seals the chains that earlier boots of this node left open, opens a new chain, and returns the service. The metadata
// must be caught up.
func Open(ctx context.Context, cfg Config) (*Service, error) {
	given := cfg // validate fills in the defaults
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	var journals journal.Newest
	if cfg.ReadOnly && cfg.Journals != nil { // only the reads may use them
		journals = cfg.Journals.Newest
		cfg.Journals = nil
	}
	s := &Service{
		cfg: cfg, tasks: tasks.New(), cache: segment.NewCache(cfg.CacheBytes), segments: segment.NewMetrics(cfg.Registerer),
		metrics: newMetrics(), fellBack: make(chan struct{}, 1),
	}
	s.meta = &metadata.Client{Source: cfg.Meta, Self: cfg.Identity, Store: cfg.Store, Tasks: s.tasks, Logger: cfg.Logger, SoleProposer: cfg.Stateless}
	s.meta.ReadOnly = cfg.ReadOnly
	s.attaches = attaches{tasks: s.tasks, mayAttach: s.meta.MayAttach}
	s.logs = &logTable{
		meta: s.meta, tasks: s.tasks, anonymousMax: cfg.AnonymousProducersMax, resumed: s.lookAtLog,
		byID: make(map[fragment.LogID]*log), grown: make(chan struct{}, 1),
	}
	s.logs.newLog = func(m *fsm.Log) *log { return newLog(s, m) }
	durable := func(f *fragment.Frozen) {
		s.logs.durable(f)
		s.reads.Grew()
	}
	s.chains = chains.New(s.meta, chains.Config{
		Options: segment.Options{
			FragmentBytes: cfg.FragmentBytes, FlushInterval: cfg.FlushInterval, CutBytes: cfg.CutBytes, CutAge: cfg.CutAge, CutFragments: cfg.CutFragments,
			PartialMax: given.partialMax(), Budget: cfg.Budget, Durable: durable, Applied: cfg.Meta.Applied, Cache: s.cache, Logger: cfg.Logger, Metrics: s.segments,
		},
		Journals: cfg.Journals, Window: cfg.Window, UploadInterval: cfg.UploadInterval, BufferBytes: cfg.BufferBytes, ChainsMax: cfg.ChainsMax,
		JournalBufferBytes: given.journalBufferBytes(), OnJournalBuffer: cfg.OnJournalBuffer, Alone: cfg.Peers == nil, Stateless: cfg.Stateless, Sealed: s.logs.sealed,
		Misplaced: s.logs.reload, Jobs: cfg.Jobs,
	})
	s.logs.chains = s.chains
	s.meta.Abandoned = s.chains.Abandoned()
	s.keys = &encryption.Keys{Store: cfg.Keys, Meta: s.meta, Default: cfg.EncryptByDefault}
	s.keys.Owned, _ = cfg.Keys.(keys.Owned)
	s.values = ValueSpans{meta: s.meta, logs: s, pending: selectPending()}
	s.reads = reading.New(s.meta, s.chains, reading.Config{
		Peers: cfg.Peers, Cache: s.cache, CacheBytes: cfg.CacheBytes, DiskCache: cfg.DiskCache, PrefetchBytes: cfg.PrefetchBytes, PrefetchNodeBytes: cfg.PrefetchNodeBytes,
		Keys: s.keys, Read: s.Read, ForgetDeleted: s.logs.forgetDeleted, Journals: journals,
		Inherited: func(ctx context.Context, m *fsm.Log) (fragment.LogState, error) {
			return s.trash.inheritedState(ctx, m)
		},
	})
	s.scrub = newScrubber(s)
	s.forks = &forkPlanner{meta: s.meta, logs: s.logs, reads: s.reads, entries: s, snapshots: s.Snapshots()}
	s.trash = newTrash(s)
	s.topics = newLocalTopics(s)
	err := s.metrics.register(cfg.Registerer, s)
	if err == nil && !cfg.ReadOnly {
		err = s.chains.Open(ctx)
	}
	if err != nil {
		s.free(ctx)
		return nil, err
	}
	s.tasks.Go(s.chains.Watch)
	s.tasks.Go(s.reads.Watch)
	s.tasks.Go(s.watchLogs)
	s.tasks.Go(s.watchFallback)
	s.tasks.Go(func() { evictUnused(s) })
	if cfg.ScrubBytesPerSec > 0 {
		s.tasks.Go(cfg.Jobs.Add(s.tasks.Context(), s.scrub.Job()))
		s.tasks.Go(cfg.Jobs.Add(s.tasks.Context(), s.scrub.RecheckJob()))
	}
	return s, nil
}

// Close hands the logs over if there are other nodes, flushes and seals as far as ctx allows, and stops. Batches that could
// not be flushed have an unknown outcome, and a later takeover seals their chain. Close all streams first. It is
// idempotent.
func (s *Service) Close(ctx context.Context) error {
	s.handOver(ctx)
	end := s.chains.Stop()
	if end == nil {
		s.tasks.Wait()
		return nil
	}
	defer s.free(ctx)
	for _, l := range s.logs.all() {
		l.read.Wake() // followers see that the service is closed
	}
	return end(ctx)
}

func (s *Service) free(ctx context.Context) {
	s.tasks.Stop()
	s.reads.Close(ctx)
	s.cache.Close()
	s.metrics.Unregister()
}

// Fail stops this node's writing, because a component that it depends on has failed. If err matches api.ErrClosed,
// reads end with it too, and batches whose create has not begun are given up.
func (s *Service) Fail(err error) {
	if !errors.Is(err, api.ErrClosed) {
		s.chains.Fail(err)
		return
	}
	s.tasks.Refuse(err)
	for _, l := range s.logs.all() {
		l.read.Wake()
	}
	s.chains.Abandon(err)
}

// Failed is closed when this node can't write any more; Err says why. Reads go on, unless Fail has ended them.
func (s *Service) Failed() <-chan struct{} { return s.chains.Failed() }

// Err says why Failed is closed.
func (s *Service) Err() error { return s.chains.Err() }

// Creates is the number of objects created by chains so far.
func (s *Service) Creates() uint64 { return s.segments.Creates() }
