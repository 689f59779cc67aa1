package cursors

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/retries"
)

const noun = "cursor"

type shard = shardlog.Shard

// Config is what a Service works with.
type Config struct {
	Meta    shardlog.Meta
	Logs    logservice.Router
	History func() positions.History // see shardlog.Config
	// AtWriter calls f with the service of the node that writes a log, or with nil if that is this
	// node. A repeatable f is called again after a take-over.
	AtWriter func(ctx context.Context, log fragment.LogID, repeatable bool, f func(context.Context, logservice.Cursors) error) error
	// Restore returns once those logs of item.Restored that belong to a shard have their cursors. It may be nil.
	Restore func(ctx context.Context, item *fsm.TrashItem, shard int) error
	// HideNames keeps the names of logs out of the metrics.
	HideNames bool
	ReadOnly  bool         // refuses all changes
	Logger    *slog.Logger // nil: silent
}

// Service implements logservice.Cursors on one node. Safe for concurrent use.
type Service struct {
	cfg    Config
	shards *shardlog.Set
	held   *fsm.Selection // the logs that have a hold of cursors
}

// New returns a Service that works until ctx ends. It does nothing by itself.
func New(ctx context.Context, c Config) *Service {
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	held := fsm.Select(func(l *fsm.Log) bool { return len(holdsOf(l)) > 0 })
	return &Service{cfg: c, held: held, shards: shardlog.New(ctx, shardlog.Config{
		Noun: noun, Meta: c.Meta, Logs: c.Logs, History: c.History, ReadOnly: c.ReadOnly, Logger: c.Logger,
		NewTable: func() shardlog.Table { return newTable() },
		Trash:    &shardlog.Trash{Positions: keptPositions},
	})}
}

// Close ends all rounds.
func (s *Service) Close() { s.shards.Close() }

// ShardOf returns the number of the shard that has a log's cursors.
func ShardOf(log fragment.LogID) int { return int(log % shardlog.Count) }

// errNoShard says that no cursor was ever stored in a shard.
var errNoShard = errors.New("no shard")

// shardLog finds, or creates, the internal log that has the cursors of a log.
func (s *Service) shardLog(ctx context.Context, log fragment.LogID, create bool) (fragment.LogID, error) {
	for confirmed := false; ; confirmed = true {
		found, exists := s.shards.Log(ShardOf(log)), false
		s.cfg.Meta.View(func(m *fsm.State) { _, exists = m.Log(log) })
		switch {
		case exists && found != 0:
			return found, nil
		case !confirmed:
			if err := s.shards.Confirm(ctx); err != nil {
				return 0, err
			}
			continue
		case !exists && s.shards.Deleted(log):
			return 0, fmt.Errorf("log %d: %w", log, api.ErrDeleted)
		case !exists:
			return 0, fmt.Errorf("log %d: %w", log, api.ErrNotFound)
		case !create:
			return 0, errNoShard
		}
		return s.shards.Create(ctx, ShardOf(log))
	}
}

func now() fragment.Micros { return fragment.Micros(time.Now().UnixMicro()) }

// operation is a call about the cursors of a log, in both forms.
type operation[T any] struct {
	log        fragment.LogID
	creates    bool // a cursor, and so perhaps the shard
	repeatable bool
	lists      bool // an operator asks, and must learn of a loss soon
	remote     func(context.Context, logservice.Cursors) (T, error)
	local      func(context.Context, *shard) (T, error)
}

// lossPatience is how long a listing waits at a loss. With a client's retries, it outlasts the time in which a
// shard notices a repair.
const lossPatience = 500 * time.Millisecond

// do does the operation at the node that writes the shard's log.
func (o operation[T]) do(ctx context.Context, s *Service) (result T, err error) {
	began := time.Now()
	err = s.shards.Retry(ctx, o.repeatable, func() (err error) {
		result, err = o.try(ctx, s)
		if o.lists && errors.Is(err, shardlog.ErrAwaitsLoss) && time.Since(began) > lossPatience {
			return retries.Final(err)
		}
		return err
	})
	return result, err
}

func (o operation[T]) try(ctx context.Context, s *Service) (result T, err error) {
	if err := s.awaitRestored(ctx, o.log); err != nil {
		return result, err
	}
	log, err := s.shardLog(ctx, o.log, o.creates)
	if err != nil {
		return result, err
	}
	err = s.cfg.AtWriter(ctx, log, o.repeatable, func(ctx context.Context, remote logservice.Cursors) (err error) {
		if remote != nil {
			result, err = o.remote(ctx, remote)
		} else {
			result, err = o.local(ctx, s.shards.Shard(ShardOf(o.log), log))
		}
		return err
	})
	return result, err
}
