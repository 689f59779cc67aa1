package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/retry"
	"github.com/wpd-io/wpd/internal/router/logcall"
	"github.com/wpd-io/wpd/internal/shardlog"
	"github.com/wpd-io/wpd/internal/topics"
	"github.com/wpd-io/wpd/internal/txn"
	"github.com/wpd-io/wpd/rpc/peer"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	noun = "transaction"
	// tick is how late a timeout may be noticed.
	tick = 500 * time.Millisecond
)

// Router reaches the writers of logs.
type Router interface {
	logcall.Logs
	// Transact makes a call at the node that writes a log, and repeats it through take-overs until ctx ends.
	Transact(ctx context.Context, log fragment.LogID, q *peerv1.TransactRequest, here peer.TransactFunc) (*peerv1.TransactResponse, error)
	// Participant returns this node's logs; nil while the node starts.
	Participant() txn.Logs
	OwnerOf(log fragment.LogID) (identity, addr string)
}

// Config is what a Service works with.
type Config struct {
	Meta    shardlog.Meta
	Changed func() <-chan struct{} // closed when the metadata change
	Router  Router
	Topics  topics.Service
	Groups  txn.Participants
	// Digest makes a digest of entries depend on the key of their log, if that is encrypted. A shard is not.
	Digest func(ctx context.Context, log fragment.LogID, digest string) (string, error)
	// Checkpoint writes this node's metadata to the bucket.
	Checkpoint func(context.Context) error
	Journal    bool          // the durability of the shards
	Retention  time.Duration // of an unused id; 0: RetentionDefault, or less in a full shard
	Logger     *slog.Logger
}

// Service is one node's part in all transactions. Safe for concurrent use.
type Service struct {
	cfg    Config
	shards *shardlog.Set[*table]
	ended  *prometheus.CounterVec

	checkpointing     *semaphore.Weighted // guards deletionsRecorded
	deletionsRecorded uint64              // how many logs had been deleted at the last Config.Checkpoint

	mu           sync.Mutex
	coordinators [shardlog.Count]*coordinator
}

// New returns a Service that works until ctx ends.
func New(ctx context.Context, c Config) *Service {
	return &Service{cfg: c, ended: newEnded(), checkpointing: semaphore.NewWeighted(1), shards: shardlog.New(ctx, shardlog.Config[*table]{
		Noun: noun, Meta: c.Meta, Logs: c.Router, NewTable: newTable, Journal: c.Journal, Logger: c.Logger,
	})}
}

// Start begins the work that needs no client, as soon as the cluster has a transactional id.
func (s *Service) Start() {
	ctx := s.shards.Context()
	every := func(d time.Duration, f func()) {
		s.shards.Go(func() {
			for retry.Sleep(ctx, d) == nil {
				f()
			}
		})
	}
	s.shards.Go(func() {
		for changed := s.cfg.Changed(); !s.inUse(); changed = s.cfg.Changed() {
			select {
			case <-changed:
			case <-ctx.Done():
			}
			if retry.Sleep(ctx, tick) != nil {
				return
			}
		}
		every(tick, func() { s.lead(ctx) })
		every(tick, func() { s.eachLocal((*coordinator).tend) })
		every(time.Minute, func() { s.eachLocal((*coordinator).expire) })
		every(strayAge, func() { s.sweep(ctx) })
	})
}

// Close ends all coordinators.
func (s *Service) Close() { s.shards.Close() }

func (s *Service) inUse() (is bool) {
	s.cfg.Meta.View(func(m *fsm.State) { is = m.UsesTransactions() })
	return is
}

// lead starts the coordinators of this node. At the leader, it also finds a node for each shard that has none.
func (s *Service) lead(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, callPatience)
	defer cancel()
	var wg sync.WaitGroup
	for i := range s.shards.Choose(false) {
		wg.Go(func() {
			if _, err := s.coordinator(ctx, i); err != nil {
				s.cfg.Logger.Debug("this node does not coordinate a shard of transactions", "shard", i, "err", err)
			}
		})
	}
	wg.Wait()
}

// eachLocal calls f with each coordinator of this node, whose mu it holds.
func (s *Service) eachLocal(f func(*coordinator)) {
	s.mu.Lock()
	for i, c := range s.coordinators {
		if c != nil && c.ended() != nil {
			s.coordinators[i] = nil
		}
	}
	all := s.coordinators
	s.mu.Unlock()
	for _, c := range all {
		if c != nil {
			c.mu.Lock()
			f(c)
			c.mu.Unlock()
		}
	}
}

// Maintain trims the shards' logs to their newest snapshots: with all every shard, otherwise this node's share.
func (s *Service) Maintain(ctx context.Context, all bool) (failed error) {
	for _, sh := range s.shards.Choose(all) {
		base, err := shardlog.Do(ctx, sh, false, func(_ context.Context, t *table) (fragment.LSN, error) { return t.Base(), nil })
		failed = errors.Join(failed, err, sh.Trim(ctx, base))
	}
	return failed
}

// ShardOf returns the number of an id's shard. It is part of the stored format.
func ShardOf(id string) int { return int(crc32.ChecksumIEEE([]byte(id)) % shardlog.Count) }

// Ready returns an *api.LevelError while the cluster cannot have transactions.
func (s *Service) Ready() error { return s.shards.Require(fsm.LevelTransactions) }

// Locate returns the log whose writer is an id's coordinator.
func (s *Service) Locate(ctx context.Context, id string) (fragment.LogID, error) {
	if err := txn.CheckID(id); err != nil {
		return 0, err
	}
	log, err := s.shardLog(ctx, ShardOf(id))
	if err == nil {
		_, err = s.shards.Place(ctx, log)
	}
	return log, err
}

// shardLog creates the log of a shard if need be.
func (s *Service) shardLog(ctx context.Context, shard int) (fragment.LogID, error) {
	if log := s.shards.Log(shard); log != 0 {
		return log, nil
	}
	if err := cmp.Or(s.shards.Confirm(ctx), s.Ready()); err != nil {
		return 0, err
	}
	if log := s.shards.Log(shard); log != 0 {
		return log, nil
	}
	return s.shards.Create(ctx, shard)
}

// coordinator returns that of a shard if it is this node, and starts it if need be.
func (s *Service) coordinator(ctx context.Context, shard int) (*coordinator, error) {
	log, err := s.shardLog(ctx, shard)
	if err != nil {
		return nil, err
	}
	term, err := s.shards.Place(ctx, log)
	if err != nil || term == 0 {
		return nil, cmp.Or(err, errNotCoordinator)
	}
	s.mu.Lock()
	c := s.coordinators[shard]
	if c != nil && c.term < term {
		c.resign(errNotCoordinator)
	}
	if c == nil || c.ended() != nil {
		c = &coordinator{
			service: s, index: shard, shard: s.shards.Shard(shard, log), term: term, loaded: make(chan struct{}),
			ids: map[string]*state{}, active: map[*state]bool{}, tokens: map[string]int{}, pauses: map[uint64]chan struct{}{},
		}
		c.ctx, c.resign = context.WithCancelCause(s.shards.Context())
		s.coordinators[shard] = c
		s.shards.Go(c.run) // if the set is closed, so is c.ctx
	}
	s.mu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	return c, c.wait(ctx, c.loaded)
}

// find returns a log's metadata. Errors: api.ErrDeleted, api.ErrNotFound, api.ErrUnavailable.
func (s *Service) find(ctx context.Context, log fragment.LogID) (l *fsm.Log, _ error) {
	look := func(m *fsm.State) { l, _ = m.Log(log) }
	if s.cfg.Meta.View(look); l != nil {
		return l, nil
	}
	if err := s.shards.Confirm(ctx); err != nil {
		return nil, err
	}
	if s.cfg.Meta.View(look); l != nil {
		return l, nil
	} else if s.shards.Deleted(log) {
		return nil, fmt.Errorf("log %d: %w", log, api.ErrDeleted)
	}
	return nil, fmt.Errorf("log %d: %w", log, api.ErrNotFound)
}
