package cursors

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/router/logcall"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/wal/api"
)

// shards is part of the stored format.
const shards = 16

// callPatience is how long a call that can be repeated is, for example during a take-over.
const callPatience = 15 * time.Second

// Meta is the replicated metadata. The contracts are those of cluster.Member.
type Meta interface {
	View(func(*fsm.State))
	Propose(ctx context.Context, c *fsmpb.Command) (fsm.Result, error)
	Confirm(ctx context.Context) error
	Identity() string
	Leads() bool
}

// Logs is the cluster's logs, wherever they are written.
type Logs = logcall.Logs

// Config is what a Service works with.
type Config struct {
	Meta Meta
	Logs Logs
	// AtWriter calls f with the service of the node that writes a log, or with nil if that is this
	// node. A repeatable f is called again after a take-over.
	AtWriter func(ctx context.Context, log fragment.LogID, repeatable bool, f func(context.Context, api.Cursors) error) error
	// HideNames keeps the names of logs out of the metrics.
	HideNames bool
	Logger    *slog.Logger // nil: silent
}

// Service implements api.Cursors on one node. Safe for concurrent use.
type Service struct {
	cfg     Config
	ctx     context.Context // of all rounds
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu     sync.Mutex
	shards [shards]*shard // those that were used here
}

// New returns a Service that works until ctx ends. It does nothing by itself.
func New(ctx context.Context, c Config) *Service {
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	s := &Service{cfg: c}
	s.ctx, s.cancel = context.WithCancel(ctx)
	return s
}

// Close ends all rounds.
func (s *Service) Close() {
	s.mu.Lock()
	s.cancel()
	s.mu.Unlock()
	s.running.Wait()
}

// start runs f in a goroutine, unless the service is closed.
func (s *Service) start(f func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return false
	}
	s.running.Go(f)
	return true
}

func shardOf(log fragment.LogID) int { return int(log % shards) }

func shardName(i int) string { return fmt.Sprintf("%scursors/%02d", fsm.InternalPrefix, i) }

// shard returns this node's copy of a shard whose log has the given id.
func (s *Service) shard(i int, log fragment.LogID) *shard {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.shards[i] == nil {
		s.shards[i] = &shard{s: s, log: log, name: shardName(i), table: newTable(), pace: rate.NewLimiter(writesPerSecond, writesBurst)}
	}
	return s.shards[i]
}

// errNoShard says that no cursor was ever stored in a shard.
var errNoShard = errors.New("no shard")

// shardLog finds, or creates, the internal log that has the cursors of a log.
func (s *Service) shardLog(ctx context.Context, log fragment.LogID, create bool) (fragment.LogID, error) {
	name := shardName(shardOf(log))
	for confirmed := false; ; confirmed = true {
		var found *fsm.Log
		var exists bool
		s.cfg.Meta.View(func(m *fsm.State) {
			found, _ = m.LogByName(name)
			_, exists = m.Log(log)
		})
		switch {
		case exists && found != nil:
			return found.ID, nil
		case !confirmed:
			if err := s.confirm(ctx); err != nil {
				return 0, err
			}
			continue
		case !exists && s.deleted(log):
			return 0, fmt.Errorf("log %d: %w", log, api.ErrDeleted)
		case !exists:
			return 0, fmt.Errorf("log %d: %w", log, api.ErrNotFound)
		case !create:
			return 0, errNoShard
		}
		r, err := s.cfg.Meta.Propose(ctx, fsm.NewCreateInternalLog(name, fsm.LogConfig{EntryBytesMax: fragment.EntryBytesMax}, now()))
		if other, ok := errors.AsType[*fsm.ExistsError](err); ok {
			return other.ID, nil
		} else if level, ok := errors.AsType[*fsm.LevelError](err); ok {
			return 0, &api.LevelError{Need: level.Need, Have: level.Have}
		} else if err != nil {
			return 0, fmt.Errorf("%w: create %s: %v", api.ErrUnavailable, name, err)
		}
		return r.Log.ID, nil
	}
}

// confirm makes this node know all logs and trims that were committed before the call.
func (s *Service) confirm(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callPatience)
	defer cancel()
	if err := s.cfg.Meta.Confirm(ctx); err != nil {
		return fmt.Errorf("%w: ask the leader: %v", api.ErrUnavailable, err)
	}
	return nil
}

// deleted reports whether this node knows that a log was deleted.
func (s *Service) deleted(log fragment.LogID) (deleted bool) {
	s.cfg.Meta.View(func(m *fsm.State) {
		_, exists := m.Log(log)
		deleted = !exists && log != 0 && log <= m.HighestLog()
	})
	return deleted
}

// first returns the first LSN left of a log, as far as this node knows.
func (s *Service) first(log fragment.LogID) (first fragment.LSN) {
	s.cfg.Meta.View(func(m *fsm.State) {
		if l, ok := m.Log(log); ok {
			first = l.First
		}
	})
	return first
}

func now() fragment.Micros { return fragment.Micros(time.Now().UnixMicro()) }

// operation is a call about the cursors of a log, in both forms.
type operation[T any] struct {
	log        fragment.LogID
	creates    bool // a cursor, and so perhaps the shard
	repeatable bool
	remote     func(context.Context, api.Cursors) (T, error)
	local      func(context.Context, *shard) (T, error)
}

// do does the operation at the node that writes the shard's log.
func (o operation[T]) do(ctx context.Context, s *Service) (result T, err error) {
	began, policy := time.Now(), logcall.Cursor
	if o.repeatable {
		policy = logcall.RepeatableCursor
	}
	err = policy.Do(func(int) (err error) {
		result, err = o.try(ctx, s)
		return err
	}, func(n int, err error) error {
		if rpc.Forwarded(ctx) || s.ctx.Err() != nil || time.Since(began) > callPatience || policy.Sleep(ctx, n) != nil {
			return err
		}
		return nil
	})
	return result, err
}

func (o operation[T]) try(ctx context.Context, s *Service) (result T, err error) {
	log, err := s.shardLog(ctx, o.log, o.creates)
	if err != nil {
		return result, err
	}
	err = s.cfg.AtWriter(ctx, log, o.repeatable, func(ctx context.Context, remote api.Cursors) (err error) {
		if remote != nil {
			result, err = o.remote(ctx, remote)
		} else {
			result, err = o.local(ctx, s.shard(shardOf(o.log), log))
		}
		return err
	})
	return result, err
}
