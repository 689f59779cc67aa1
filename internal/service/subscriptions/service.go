package subscriptions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/filter"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/retries"
)

const (
	noun = "subscription"
	// takeoverPatience is how long a call is repeated from its first failure on.
	takeoverPatience  = 15 * time.Second
	defaultCacheBytes = 64 << 20
)

// Sources reads logs without renewing their times to live. router.Sources implements it.
type Sources interface {
	filter.Logs
	api.PrefixReader
	// Listed returns the next LSNs that a position of a prefix lists.
	Listed(prefix, position string, incarnation uint64) (map[fragment.LogID]fragment.LSN, error)
	// AfterRecovery returns a position of a prefix that is from an incarnation, as it stands in the present one.
	AfterRecovery(ctx context.Context, prefix, position string, incarnation uint64) (string, error)
}

// Config is what a Service works with.
type Config struct {
	Meta     shardlog.Meta
	Logs     logservice.Router
	Sources  Sources
	Watchers shardlog.Watchers
	History  func() positions.History // see shardlog.Config
	// AtWriter calls f with the service of the node that writes a log, or with nil if that is this
	// node. A repeatable f is called again after a take-over.
	AtWriter func(ctx context.Context, log fragment.LogID, repeatable bool, f func(context.Context, logservice.Subscriptions) error) error
	// CacheBytes bounds the entries that wait in memory for workers. It is at most 64 MiB, which 0 means.
	CacheBytes int64
	HideNames  bool         // keeps the names of logs and subscriptions out of the metrics
	ReadOnly   bool         // refuses all calls
	Logger     *slog.Logger // nil: silent
}

// Service implements logservice.Subscriptions on one node. Safe for concurrent use.
type Service struct {
	cfg          Config
	shards       *shardlog.Set
	coordinators *shardlog.Coordinators[*coordinator]
	cachedBytes  atomic.Int64
	loadSlots    chan struct{}
	counts       counts
}

var _ logservice.Subscriptions = (*Service)(nil)

// New returns a Service that works until ctx ends. It does nothing by itself.
func New(ctx context.Context, c Config) *Service {
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	c.CacheBytes = min(cmp.Or(c.CacheBytes, defaultCacheBytes), defaultCacheBytes)
	s := &Service{cfg: c, loadSlots: make(chan struct{}, nodeLoadsMax), counts: newCounts()}
	s.shards = shardlog.New(ctx, shardlog.Config{
		Noun: noun, Meta: c.Meta, Logs: c.Logs, History: c.History, ReadOnly: c.ReadOnly, Logger: c.Logger,
		NewTable: func() shardlog.Table { return newTable() }, OwnDurability: true,
	})
	s.coordinators = shardlog.NewCoordinators(s.shards, shardlog.CoordinatorConfig[*coordinator]{
		Numbering: shardlog.AttachmentTerms, NotCoordinator: errNotCoordinator, Watchers: c.Watchers, New: s.newCoordinator,
	})
	return s
}

// Close ends all terms.
func (s *Service) Close() { s.shards.Close() }

// ShardOf returns the shard of the subscriptions with a name. It does not depend on the source, so a log that is restored
// from the trash finds them in the same shard.
func ShardOf(name string) int { return int(crc32.ChecksumIEEE([]byte(name)) % shardlog.Count) }

// coordinator returns this node's coordinator of a shard, once that has loaded the table.
func (s *Service) coordinator(ctx context.Context, shard int, log fragment.LogID) (*coordinator, error) {
	c, err := s.coordinators.Get(ctx, shard, log)
	if err != nil {
		return nil, err
	}
	select {
	case <-c.term.Loaded():
		return c, nil
	case <-c.ctx.Done():
		if err := c.term.AwaitedLoss(); err != nil {
			return nil, err
		}
		return nil, c.term.Err()
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: load the subscriptions: %w", api.ErrUnavailable, context.Cause(ctx))
	}
}

// operation is a call about the subscriptions of a shard, in both forms.
type operation[T any] struct {
	shard      int
	creates    *api.SubscriptionRef // that the call may create, and so perhaps the shard
	repeatable bool
	byWorker   bool // it confirms the term itself where it must, because an idle worker should cost no request
	remote     func(context.Context, logservice.Subscriptions) (T, error)
	local      func(context.Context, *coordinator) (T, error)
}

// errNoShard says that no subscription was ever stored in a shard.
var errNoShard = errors.New("no shard")

// do does the operation at the shard's coordinator. It repeats it during a take-over, unless another node has forwarded it.
func (o operation[T]) do(ctx context.Context, s *Service) (result T, err error) {
	if err := s.shards.Writable(); err != nil {
		return result, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(s.shards.Context(), func() { cancel(errClosing) })()
	policy := retries.SubscriptionChange
	if o.repeatable {
		policy = retries.Subscription
	}
	var failedAt time.Time
	err = policy.Do(func(int) (err error) {
		result, err = o.try(ctx, s)
		return err
	}, func(n int, err error) error {
		if failedAt.IsZero() {
			failedAt = time.Now()
		}
		if errors.Is(err, shardlog.ErrAwaitsLoss) { // an operator must act
			return err
		}
		if rpc.Forwarded(ctx) || time.Since(failedAt) > takeoverPatience || policy.Sleep(ctx, n) != nil {
			return err
		}
		return nil
	})
	if err != nil && o.repeatable && context.Cause(ctx) == errClosing {
		err = errClosing
	}
	return result, s.cfg.Logs.Explain(err)
}

var errClosing = fmt.Errorf("%w: the node is closing", api.ErrUnavailable)

func (o operation[T]) try(ctx context.Context, s *Service) (result T, err error) {
	log, err := s.shardLog(ctx, o.shard, o.creates)
	if err != nil {
		return result, err
	}
	err = s.cfg.AtWriter(ctx, log, o.repeatable, func(ctx context.Context, remote logservice.Subscriptions) (err error) {
		if remote != nil {
			result, err = o.remote(ctx, remote)
			return err
		}
		c, err := s.coordinator(ctx, o.shard, log)
		if err != nil {
			return err
		}
		if o.byWorker {
			if result, err = o.local(ctx, c); !errors.Is(err, api.ErrNotFound) {
				return err
			}
		}
		// A successor may have created the subscription, and another log may have its log's name.
		if err := c.term.Confirm(ctx); err != nil {
			return err
		}
		result, err = o.local(ctx, c)
		return err
	})
	return result, err
}

// shardLog finds the log of a shard, or creates it for a subscription.
func (s *Service) shardLog(ctx context.Context, shard int, creates *api.SubscriptionRef) (fragment.LogID, error) {
	if log := s.shards.Log(shard); log != 0 {
		return log, nil
	}
	if err := s.shards.Confirm(ctx); err != nil {
		return 0, err
	}
	if log := s.shards.Log(shard); log != 0 {
		return log, nil
	}
	if creates == nil {
		return 0, errNoShard
	}
	if err := s.checkLevel(); err != nil {
		return 0, err
	}
	if creates.Log != "" {
		if _, err := s.cfg.Logs.Lookup(ctx, creates.Log); err != nil {
			return 0, err
		}
	}
	log, err := s.shards.Create(ctx, shard)
	if err == nil && s.wantsJournals(*creates) { // before it has a writer, so that it need not move
		err = s.shards.SetJournal(ctx, log, true)
	}
	return log, err
}

func (s *Service) checkLevel() (err error) {
	s.cfg.Meta.View(func(m *fsm.State) {
		if have := m.Cluster().Feature; have < api.LevelSubscriptions {
			err = &api.LevelError{Need: api.LevelSubscriptions, Have: have}
		}
	})
	return err
}

// logOf returns nil if the log is deleted.
func (s *Service) logOf(id fragment.LogID) (l *fsm.Log) {
	s.cfg.Meta.View(func(m *fsm.State) { l, _ = m.Log(id) })
	return l
}

func (s *Service) nameOf(id fragment.LogID) string {
	if l := s.logOf(id); l != nil {
		return l.Name
	}
	return fmt.Sprintf("@%d", uint64(id))
}

func (s *Service) highestLog() (id fragment.LogID) {
	s.cfg.Meta.View(func(m *fsm.State) { id = m.HighestLog() })
	return id
}

func (s *Service) usesTransactions() (uses bool) {
	s.cfg.Meta.View(func(m *fsm.State) { uses = m.UsesTransactions() })
	return uses
}

func isEncrypted(l *fsm.Log) bool { return l.Config.Key != fragment.KeyID{} }
