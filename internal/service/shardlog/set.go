package shardlog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/retries"
)

// Count is the number of shards. It is part of the stored formats.
const Count = 16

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

// Config is what a Set works with.
type Config struct {
	// Noun is what the tables hold, and its command. For "cursor", the logs are $cursors/NN.
	Noun     string
	Meta     Meta
	Logs     logservice.Router
	NewTable func() Table
	Journal  bool // new shards get journal durability
	// OwnDurability lets each shard keep the durability that SetJournal has given it, whatever Journal says.
	OwnDurability bool
	ReadOnly      bool // see Writable
	Logger        *slog.Logger
	// History tells conversions from recoveries. It is called only after Logs has answered.
	// nil: each new incarnation is a recovery.
	History func() positions.History
	Trash   *Trash // nil: the tables have no positions
}

// Set is this node's copies of the shards of one kind. Safe for concurrent use.
//
// Its tables all have the type that NewTable returns, and callers assert that type. As a type parameter, it would
// make the compiler compile this package again in every package that can reach a Set.
type Set struct {
	cfg     Config
	ctx     context.Context // of all rounds
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu     sync.Mutex
	shards [Count]*Shard // those that were used here
}

// New returns a Set that works until ctx ends. It does nothing by itself.
func New(ctx context.Context, c Config) *Set {
	s := &Set{cfg: c}
	s.ctx, s.cancel = context.WithCancel(ctx)
	return s
}

// Context returns a context that ends with the set.
func (s *Set) Context() context.Context { return s.ctx }

// Writable returns api.ErrReadOnly on a read-only instance, which can only read the tables.
func (s *Set) Writable() error {
	if s.cfg.ReadOnly {
		return api.ErrReadOnly
	}
	return nil
}

// Close ends all rounds.
func (s *Set) Close() {
	s.mu.Lock()
	s.cancel()
	s.mu.Unlock()
	s.running.Wait()
}

// Go runs f in a goroutine that Close waits for, unless the set is closed.
func (s *Set) Go(f func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return false
	}
	s.running.Go(f)
	return true
}

func logName(noun string, i int) string {
	return fmt.Sprintf("%s%ss/%02d", fsm.InternalPrefix, noun, i)
}

// Shard returns this node's copy of a shard whose log has the given id.
func (s *Set) Shard(i int, log fragment.LogID) *Shard {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.shards[i] == nil {
		s.shards[i] = &Shard{Log: log, Name: logName(s.cfg.Noun, i), set: s, arrived: make(chan struct{}, 1), table: s.cfg.NewTable()}
	}
	return s.shards[i]
}

// Log returns the id of a shard's log; 0 if this node knows none.
func (s *Set) Log(i int) (id fragment.LogID) {
	s.cfg.Meta.View(func(m *fsm.State) {
		if l, ok := m.LogByName(logName(s.cfg.Noun, i)); ok {
			id = l.ID
		}
	})
	return id
}

// Create makes the log of a shard, unless it exists, and returns its id.
func (s *Set) Create(ctx context.Context, i int) (fragment.LogID, error) {
	name := logName(s.cfg.Noun, i)
	config := fsm.LogConfig{EntryBytesMax: fragment.EntryBytesMax, Journal: s.cfg.Journal}
	r, err := s.cfg.Meta.Propose(ctx, fsm.NewCreateInternalLog(name, config, fragment.Micros(time.Now().UnixMicro())))
	if other, ok := errors.AsType[*fsm.ExistsError](err); ok {
		return other.ID, nil
	}
	if err != nil {
		return 0, fmt.Errorf("%w: create %s: %v", api.ErrUnavailable, name, err)
	}
	return r.Log.ID, nil
}

// Choose returns all shards that exist, or this node's share: those that it writes and, on the
// leader, those without a writer. It frees the memory of the others.
func (s *Set) Choose(all bool) map[int]*Shard {
	leads, me := s.cfg.Meta.Leads(), s.cfg.Meta.Identity()
	var logs [Count]fragment.LogID
	s.cfg.Meta.View(func(m *fsm.State) {
		for i := range Count {
			l, ok := m.LogByName(logName(s.cfg.Noun, i))
			if !ok {
				continue
			}
			chain, attached := m.Owner(l.ID)
			writtenHere := attached && chain.Node == me
			leftToLeader := !attached && leads
			if all || writtenHere || leftToLeader {
				logs[i] = l.ID
			}
		}
	})
	chosen := map[int]*Shard{}
	for i, log := range logs {
		if log != 0 {
			chosen[i] = s.Shard(i, log)
			continue
		}
		s.mu.Lock()
		s.shards[i] = nil // its waiting calls are still served
		s.mu.Unlock()
	}
	return chosen
}

// Trim drops the entries before a snapshot. It proposes nothing if there are none.
func (sh *Shard) Trim(ctx context.Context, base fragment.LSN) error {
	if base <= sh.set.First(sh.Log) {
		return nil
	}
	return sh.set.cfg.Logs.Trim(ctx, logservice.Trim{Log: sh.Log, Before: base})
}

// Retry calls try until it gets past a take-over. A forwarded call is left to its sender.
func (s *Set) Retry(ctx context.Context, repeatable bool, try func() error) error {
	began, policy := time.Now(), retries.Cursor
	if repeatable {
		policy = retries.RepeatableCursor
	}
	return policy.Do(func(int) error { return try() }, func(n int, err error) error {
		if rpc.Forwarded(ctx) || s.ctx.Err() != nil || time.Since(began) > callPatience || policy.Sleep(ctx, n) != nil {
			return err
		}
		return nil
	})
}

// Confirm makes this node know all logs and trims that were committed before the call.
func (s *Set) Confirm(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callPatience)
	defer cancel()
	if err := s.cfg.Meta.Confirm(ctx); err != nil {
		return fmt.Errorf("%w: ask the leader: %v", api.ErrUnavailable, err)
	}
	return nil
}

// HasLevel reports whether this node knows that the cluster has reached a feature level.
func (s *Set) HasLevel(level uint64) (has bool) {
	s.cfg.Meta.View(func(m *fsm.State) { has = m.Cluster().Feature >= level })
	return has
}

// Deleted reports whether this node knows that a log was deleted.
func (s *Set) Deleted(log fragment.LogID) (deleted bool) {
	s.cfg.Meta.View(func(m *fsm.State) {
		_, exists := m.Log(log)
		deleted = !exists && log != 0 && log <= m.HighestLog()
	})
	return deleted
}

// First returns the first LSN left of a log, as far as this node knows.
func (s *Set) First(log fragment.LogID) (first fragment.LSN) {
	s.cfg.Meta.View(func(m *fsm.State) {
		if l, ok := m.Log(log); ok {
			first = l.Start()
		}
	})
	return first
}
