package gc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/maintenance/gc/collect"
)

// applied returns a private copy of this node's metadata. It shares their records, and so takes no memory of its own.
func (s *Service) applied() (*fsm.State, error) {
	frozen, err := s.cfg.Meta.FreezeApplied()
	if err != nil {
		return nil, fmt.Errorf("take a snapshot of the metadata: %w", err)
	}
	return frozen.Copy(), nil
}

// state is applied for all that is committed.
func (s *Service) state(ctx context.Context) (*fsm.State, error) {
	if err := s.cfg.Meta.Confirm(ctx); err != nil {
		return nil, fmt.Errorf("take a snapshot of the metadata: %w", err)
	}
	return s.applied()
}

// read returns the state of a checkpoint. Only the logs that have changed since take memory for their records.
func (s *Service) read(ctx context.Context, id checkpoint.ID) (*fsm.State, error) {
	known, err := s.applied()
	if err != nil {
		return nil, err
	}
	return checkpoint.Read(ctx, s.cfg.Store, id, known)
}

// checkpoint writes the metadata to the bucket, under an index that no checkpoint had before.
func (s *Service) checkpoint(ctx context.Context) error {
	if _, err := s.cfg.Meta.Propose(ctx, fsm.NewBeginCollection()); err != nil {
		return fmt.Errorf("begin a checkpoint: %w", err)
	}
	state, err := s.state(ctx)
	if err != nil {
		return err
	}
	id, err := checkpoint.Write(ctx, s.cfg.Store, state)
	if err != nil {
		return err
	}
	s.recorded = id
	return nil
}

// collect writes a checkpoint, and deletes what is dead in the collection point. For eager, see
// collect.Collector.Sweep.
func (s *Service) collect(ctx context.Context, r *Report, eager bool) error {
	if err := s.checkpoint(ctx); err != nil {
		return err
	}
	point, err := s.collectionPoint(ctx)
	if err != nil {
		return err
	}
	var swept uint64
	var deleted collect.Result
	if point != nil {
		s.resume(ctx, point)
		deleted, err = s.collector.Sweep(ctx, s.cfg.Store, point, eager, s.admitDelete)
		s.metrics.deleted(deleted)
		r.Deleted.Objects, r.Deleted.Bytes = r.Deleted.Objects+deleted.Objects, r.Deleted.Bytes+deleted.Bytes
		if err == nil {
			swept = point.AppliedIndex()
		}
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if deleted.Objects > 0 {
		s.cfg.Logger.Info("collected garbage", "objects", deleted.Objects, "bytes", deleted.Bytes)
	}
	now := fragment.Micros(time.Now().UnixMicro())
	if _, failed := s.cfg.Meta.Propose(ctx, fsm.NewCollected(swept, now, deleted.Objects, deleted.Bytes)); failed != nil {
		err = errors.Join(err, fmt.Errorf("record the collection: %w", failed))
	}
	return err
}

// collectionPoint returns the state that garbage may be deleted by: that of the checkpoint
// before the one just written. It is nil if this incarnation has none yet.
//
// The order matters. The collector lists the checkpoints and then looks for a later
// incarnation; a recovery claims its incarnation and then lists. So either the collector
// stops, or the recovery starts from this point or a newer checkpoint. For the same reason
// the guard is written before that check.
func (s *Service) collectionPoint(ctx context.Context) (*fsm.State, error) {
	all, err := checkpoint.List(ctx, s.cfg.Store)
	if err != nil {
		return nil, err
	}
	var mine fsm.Cluster
	s.cfg.Meta.View(func(m *fsm.State) { mine = m.Cluster() })
	// If the new checkpoint is lost, the one before it is the newest, and needs its predecessor.
	i, listed := slices.BinarySearchFunc(all, s.recorded, checkpoint.ID.Compare)
	found := listed && i > 0 && all[i-1].Incarnation == mine.Incarnation
	if found && !s.guarded {
		if err := checkpoint.WriteGuard(ctx, s.cfg.Store, mine.ID); err != nil {
			return nil, err
		}
		s.guarded = true
	}
	if err := s.cfg.Meta.CheckIncarnation(ctx); err != nil || !found {
		return nil, err
	}
	id := all[i-1]
	point, err := s.read(ctx, id)
	if err != nil {
		return nil, fmt.Errorf("read the collection point: %w", err)
	}
	if other := point.Cluster().ID; other != mine.ID {
		return nil, fmt.Errorf("%s belongs to cluster %s, not to %s: nothing is deleted", id.Key(), other, mine.ID)
	}
	return point, nil
}

// resume lets the collector begin where another node or an earlier process has ended, if the checkpoint
// of that sweep is still there. On a full disk strays count too, so the collector lists everything.
func (s *Service) resume(ctx context.Context, point *fsm.State) {
	swept := checkpoint.ID{Incarnation: point.Cluster().Incarnation, Index: s.collection().Point}
	switch {
	case s.Full() != nil:
		s.collector.SearchAll()
	case swept.Index == 0 || swept.Compare(s.collector.Point()) <= 0:
	case swept.Index >= point.AppliedIndex():
		s.collector.Resume(point)
	default:
		state, err := s.read(ctx, swept)
		if err != nil {
			s.cfg.Logger.Debug("the point of the last collection cannot be read, so this one lists more", "err", err)
			return
		}
		s.collector.Resume(state)
	}
}

func (s *Service) admitDelete(ctx context.Context) error {
	if err := s.deletes.Wait(ctx); err != nil {
		return err
	}
	return s.unlessPaused()
}
