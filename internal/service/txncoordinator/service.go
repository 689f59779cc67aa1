package txncoordinator

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/rpc/peer"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/topics"
	"github.com/wpd-io/wpd/wal/txn"
)

const noun = "transaction"

// Router reaches the writers of logs.
type Router interface {
	logservice.Router
	// CheckPart is that of txn.Logs, for a log that no other node writes.
	CheckPart(ctx context.Context, p txn.Producer, part api.AtomicPart) error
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
	History func() positions.History // see shardlog.Config
	// Digest makes a digest of entries depend on the key of their log, if the log is encrypted.
	// The digest is stored in a shard, which is not encrypted.
	Digest func(ctx context.Context, log fragment.LogID, digest string) (string, error)
	// Checkpoint writes this node's metadata to the bucket.
	Checkpoint func(context.Context) error
	Journal    bool          // the durability of the shards
	Retention  time.Duration // of an unused id; 0: RetentionDefault, or less in a full shard
	ReadOnly   bool          // refuses all calls, because they need a coordinator
	Logger     *slog.Logger
}

// Service is one node's part in all transactions. Safe for concurrent use.
type Service struct {
	cfg          Config
	shards       *shardlog.Set
	coordinators *shardlog.Coordinators[*coordinator]
	ended        *prometheus.CounterVec
	reservations reservations // of the logs that this node writes

	checkpointing     *semaphore.Weighted // guards deletionsRecorded
	deletionsRecorded uint64              // how many logs had been deleted at the last Config.Checkpoint
}

// New returns a Service that works until ctx ends.
func New(ctx context.Context, c Config) *Service {
	s := &Service{cfg: c, ended: newEnded(), checkpointing: semaphore.NewWeighted(1)}
	s.shards = shardlog.New(ctx, shardlog.Config{
		Noun: noun, Meta: c.Meta, Logs: c.Router, History: c.History, Journal: c.Journal, ReadOnly: c.ReadOnly, Logger: c.Logger,
		NewTable: func() shardlog.Table { return newTable() },
	})
	s.coordinators = shardlog.NewCoordinators(s.shards, shardlog.CoordinatorConfig[*coordinator]{
		Numbering:      shardlog.AttachmentTerms, // most joins are answered from memory
		NotCoordinator: errNotCoordinator,
		Watchers:       c.Topics,
		New:            s.newCoordinator,
	})
	return s
}

// Close ends all coordinators.
func (s *Service) Close() { s.shards.Close() }

func (s *Service) inUse() (is bool) {
	s.cfg.Meta.View(func(m *fsm.State) { is = m.UsesTransactions() })
	return is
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
	if err := s.shards.Writable(); err != nil {
		return 0, err
	}
	if log := s.shards.Log(shard); log != 0 {
		return log, nil
	}
	if err := s.shards.Confirm(ctx); err != nil {
		return 0, err
	}
	if log := s.shards.Log(shard); log != 0 {
		return log, nil
	}
	return s.shards.Create(ctx, shard)
}

// coordinator returns a shard's coordinator once it is loaded, and starts it if need be. It returns
// errNotCoordinator if another node writes the shard.
func (s *Service) coordinator(ctx context.Context, shard int) (*coordinator, error) {
	log, err := s.shardLog(ctx, shard)
	if err != nil {
		return nil, err
	}
	c, err := s.coordinators.Get(ctx, shard, log)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c, c.await(ctx, c.term.Loaded())
}

// eachCoordinator calls f with each coordinator of this node, whose mu it holds.
func (s *Service) eachCoordinator(f func(*coordinator)) {
	for shard := range shardlog.Count {
		if c, ok := s.coordinators.Running(shard); ok {
			c.mu.Lock()
			f(c)
			c.mu.Unlock()
		}
	}
}

// findLog returns a log's metadata. Errors: api.ErrDeleted, api.ErrNotFound, api.ErrUnavailable.
func (s *Service) findLog(ctx context.Context, log fragment.LogID) (l *fsm.Log, _ error) {
	look := func(m *fsm.State) { l, _ = m.Log(log) }
	s.cfg.Meta.View(look)
	if l != nil {
		return l, nil
	}
	if err := s.shards.Confirm(ctx); err != nil {
		return nil, err
	}
	s.cfg.Meta.View(look)
	if l != nil {
		return l, nil
	}
	if s.shards.Deleted(log) {
		return nil, fmt.Errorf("log %d: %w", log, api.ErrDeleted)
	}
	return nil, fmt.Errorf("log %d: %w", log, api.ErrNotFound)
}
