package groups

import (
	"cmp"
	"context"
	"errors"
	"hash/crc32"
	"log/slog"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/topics"
)

const noun = "group"

// Config is what a Service works with.
type Config struct {
	Settings
	Meta    shardlog.Meta
	Logs    logservice.Router
	Topics  topics.Service
	History func() positions.History // see shardlog.Config
	// AtWriter calls f with the node that writes a log, or with nil if that is this node. A
	// repeatable f is called again after a take-over.
	AtWriter func(ctx context.Context, log fragment.LogID, repeatable bool, f func(context.Context, Remote) error) error
	Node     string // this node's name
	// ExpiryTime returns the time by which offsets expire; nil: now. It is earlier while the clock is in doubt.
	ExpiryTime func() fragment.Micros
	// Journal gives journal durability to the shards that this node creates or coordinates.
	Journal bool
	// HideNames keeps the names of groups and topics out of the metrics.
	HideNames bool
	ReadOnly  bool         // coordinates nothing, and refuses all changes
	Logger    *slog.Logger // nil: silent
}

// Service is one node's part in all groups. Safe for concurrent use.
type Service struct {
	cfg          Config
	shards       *shardlog.Set
	coordinators *shardlog.Coordinators[*coordinator]
	history      history
}

// New returns a Service that works until ctx ends. It does nothing by itself.
func New(ctx context.Context, c Config) *Service {
	c.Settings = c.withDefaults()
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	s := &Service{cfg: c}
	s.shards = shardlog.New(ctx, shardlog.Config{
		Noun: noun, Meta: c.Meta, Logs: c.Logs, History: c.History, Journal: c.Journal, ReadOnly: c.ReadOnly, Logger: c.Logger,
		NewTable: func() shardlog.Table { return newTable() },
		Trash:    &shardlog.Trash{Positions: s.positions, Restore: s.restore},
	})
	s.coordinators = shardlog.NewCoordinators(s.shards, shardlog.CoordinatorConfig[*coordinator]{
		Numbering: shardlog.RandomTerms, NotCoordinator: errNotCoordinator, Watchers: c.Topics, New: s.newCoordinator,
	})
	return s
}

// Close ends all coordinators and rounds.
func (s *Service) Close() { s.shards.Close() }

// ShardOf returns the number of a group's shard. It is part of the stored format.
func ShardOf(group string) int { return int(crc32.ChecksumIEEE([]byte(group)) % shardlog.Count) }

// Locate returns the log whose writer is a group's coordinator. It creates the log, and has a node
// attach it, if need be.
func (s *Service) Locate(ctx context.Context, group string) (log fragment.LogID, err error) {
	if err := CheckName(group); err != nil {
		return 0, err
	}
	if log = s.shards.Log(ShardOf(group)); log == 0 {
		if log, err = s.shards.Create(ctx, ShardOf(group)); err != nil {
			return 0, err
		}
	}
	_, err = s.shards.Place(ctx, log)
	return log, err
}

// coordinatorOf returns a group's coordinator if that is this node, and starts it if need be.
func (s *Service) coordinatorOf(ctx context.Context, group string) (*coordinator, error) {
	if err := CheckName(group); err != nil {
		return nil, err
	}
	return s.coordinator(ctx, ShardOf(group))
}

func (s *Service) coordinator(ctx context.Context, shard int) (*coordinator, error) {
	// Get also places the shard: a client may come back to a restarted node without asking for the coordinator.
	c, err := s.coordinators.Get(ctx, shard, s.shards.Log(shard))
	if err != nil {
		return nil, err
	}
	_, err = await(ctx, c, c.term.Loaded())
	return c, err
}

// List returns the groups that this node coordinates, without their offsets. A shard that waits at a loss has no coordinator.
func (s *Service) List(ctx context.Context) ([]Description, error) {
	if err := s.shards.Confirm(ctx); err != nil {
		return nil, err
	}
	return eachShard(s, func(shard int) ([]Description, error) {
		some, err := s.listShard(ctx, shard, false)
		if err == errNotCoordinator || errors.Is(err, shardlog.ErrAwaitsLoss) {
			return nil, nil
		}
		return some, err
	})
}

// eachShard calls f for all shards that exist, at once, and joins the results.
func eachShard[T any](s *Service, f func(shard int) ([]T, error)) (all []T, _ error) {
	var mu sync.Mutex
	var g errgroup.Group
	for shard := range shardlog.Count {
		if s.shards.Log(shard) == 0 {
			continue
		}
		g.Go(func() error {
			some, err := f(shard)
			mu.Lock()
			defer mu.Unlock()
			all = append(all, some...)
			return err
		})
	}
	err := g.Wait()
	return all, err
}
