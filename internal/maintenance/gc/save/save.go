// Package save writes the metadata to the bucket between the cycles of garbage collection: soon
// after a change that protects data, and when a node stops.
package save

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/maintenance/gc/collect"
)

const (
	// lookEvery is the pause between two looks for an urgent change. A look makes no request.
	lookEvery = 2 * time.Second
	// retryAfter is the pause after a failure.
	retryAfter = 10 * time.Second
	// catchUpTimeout bounds a stopping node's wait for the leader.
	catchUpTimeout = time.Second

	// How many checkpoints are kept. Two are needed. The other ordinary ones leave a collector on
	// another node the time to read its collection point.
	ordinaryKept = 8
	leastKept    = 2
)

// Meta is the replicated metadata. The contracts are those of cluster.Member.
type Meta interface {
	View(func(*fsm.State))
	Confirm(ctx context.Context) error
	FreezeApplied() (*fsm.Frozen, error)
	LastUrgent() uint64
	CheckIncarnation(ctx context.Context) error
	Leads() bool
}

// Saver writes the checkpoints of one node. Safe for concurrent use.
type Saver struct {
	Store  collect.Store // see reserve.Store.FailFast
	Meta   Meta
	Full   func() error // see reserve.Store
	Logger *slog.Logger

	saved atomic.Uint64 // an urgent index that a checkpoint has reached

	mu       sync.Mutex
	lastErr  error
	last     written
	limiters *limits // nil until the first use
}

// Err says why the last attempt to save an urgent change failed; nil if this node has none left to save.
func (s *Saver) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lastErr
}

func (s *Saver) setErr(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastErr = err
}

// Job saves urgent changes while this node leads. Every node notes them, so a new leader saves what
// the old one did not.
func (s *Saver) Job() jobs.Job {
	pause := lookEvery
	round := func(ctx context.Context) {
		pause = lookEvery
		if s.Meta.LastUrgent() <= s.saved.Load() || !s.Meta.Leads() {
			s.setErr(nil)
			return
		}
		if s.Err() == nil && !s.interimDue() { // retryAfter paces the attempts after a failure
			return
		}
		err := s.SaveUrgent(ctx)
		switch {
		case err == nil:
			s.setErr(nil)
		case ctx.Err() == nil:
			s.Logger.Warn("the latest holds, forks and settings are not in the bucket yet", "err", err)
			s.setErr(fmt.Errorf("checkpoint: the latest holds, forks and settings are not in the bucket: %w", err))
			pause = retryAfter
		}
	}
	wait := func(ctx context.Context) error { return retry.Sleep(ctx, pause) }
	return jobs.Job{Name: jobs.Checkpoint, Wait: wait, Round: round}
}

// SaveUrgent makes sure that a checkpoint has the last urgent change.
func (s *Saver) SaveUrgent(ctx context.Context) error {
	urgent := s.Meta.LastUrgent()
	cluster, _ := s.current()
	if err := s.save(ctx, checkpoint.ID{Incarnation: cluster.Incarnation, Index: urgent}, true); err != nil {
		return err
	}
	s.saved.Store(urgent)
	return nil
}

// SaveOrdinary returns once an ordinary checkpoint has all changes that this node has applied. Unlike SaveNow it has
// no limit, so it is only for rare calls of an operator.
func (s *Saver) SaveOrdinary(ctx context.Context) error {
	cluster, collection := s.current()
	return s.save(ctx, checkpoint.ID{Incarnation: cluster.Incarnation, Index: collection.Changed}, false)
}

// Final writes a checkpoint, unless the bucket has all changes. It needs no majority, because
// what a node has applied is committed. Of the nodes that stop, the leader has applied the most.
func (s *Saver) Final(ctx context.Context) error {
	catchUp, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	if err := s.Meta.Confirm(catchUp); err != nil {
		s.Logger.Debug("no leader answers; saving the metadata as this node has applied them", "err", err)
	}
	cluster, collection := s.current()
	if err := s.save(ctx, checkpoint.ID{Incarnation: cluster.Incarnation, Index: collection.Changed}, false); err != nil {
		return fmt.Errorf("save the metadata in the bucket: %w", err)
	}
	return nil
}

func (s *Saver) current() (cluster fsm.Cluster, collection fsm.Collection) {
	s.Meta.View(func(m *fsm.State) { cluster, collection = m.Cluster(), m.Collection() })
	return cluster, collection
}

// save makes sure that the bucket has a checkpoint that is at least as new as want.
func (s *Saver) save(ctx context.Context, want checkpoint.ID, interim bool) error {
	var store checkpoint.Store = s.Store
	all, err := checkpoint.List(ctx, store)
	if err != nil || reaches(all, want) {
		return err
	}
	if interim {
		store = checkpoint.Interim(store)
		all, err = checkpoint.List(ctx, store)
		if err != nil || reaches(all, want) {
			return err
		}
	}
	if err := s.write(ctx, store); err != nil {
		return err
	}
	_, collection := s.current()
	switch {
	case interim: // also while collection is paused, since they come so often
		err = s.prune(ctx, checkpoint.InterimPrefix, all, leastKept-1)
	case collection.Paused:
	case s.Full() != nil: // the collector needs the reserve
		err = s.prune(ctx, "", all, leastKept-1)
	default:
		err = s.prune(ctx, "", all, ordinaryKept-1)
	}
	if err != nil && ctx.Err() == nil {
		s.Logger.Warn("old checkpoints stay until the next garbage collection", "err", err)
	}
	return nil
}

func reaches(all []checkpoint.ID, want checkpoint.ID) bool {
	return len(all) > 0 && all[len(all)-1].Compare(want) >= 0
}

func (s *Saver) write(ctx context.Context, store checkpoint.Store) error {
	if err := s.Meta.CheckIncarnation(ctx); err != nil {
		return err
	}
	frozen, err := s.Meta.FreezeApplied()
	if err != nil {
		return err
	}
	counted := &countedStore{Store: store}
	id, err := checkpoint.Write(ctx, counted, frozen.Copy())
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = written{index: id.Index, bytes: counted.bytes}
	return nil
}

// prune deletes what is older than the newest keep of the listed checkpoints. Manifests go first,
// so that no checkpoint exists without its parts.
func (s *Saver) prune(ctx context.Context, root string, listed []checkpoint.ID, keep int) error {
	if len(listed) <= keep {
		return nil
	}
	oldest := listed[len(listed)-keep]
	for _, prefix := range []string{checkpoint.Prefix, checkpoint.PartsPrefix} {
		for key, err := range s.Store.List(ctx, root+prefix, "") {
			if err != nil {
				return err
			}
			if id, ok := checkpoint.ParseKey(key); !ok || id.Compare(oldest) >= 0 {
				continue
			}
			if err := s.Store.Delete(ctx, key); err != nil {
				return err
			}
		}
	}
	return nil
}
