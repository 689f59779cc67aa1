package wal

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/wal/topics"
)

// Fork implements topics.Forker.
func (t *localTopics) Fork(ctx context.Context, source *topics.Topic, name string, at []fragment.LSN) (*topics.Topic, error) {
	points := make([]*fsmpb.ForkLog, len(at))
	checked := make([]*fsm.Log, len(at))
	g, each := errgroup.WithContext(ctx)
	g.SetLimit(topics.ForksAtOnce)
	for i, p := range source.Partitions {
		g.Go(func() (err error) {
			checked[i], points[i], err = t.s.forks.planFork(each, p.Log, at[i])
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	fork, err := t.CommitFork(ctx, source, name, points)
	if err != nil {
		return nil, err
	}
	for i, p := range fork.Partitions {
		m, err := t.s.meta.Log(p.Log)
		if err != nil {
			continue // it is deleted already
		}
		if _, err := t.s.forks.dropSplitSnapshots(ctx, checked[i], m); err != nil {
			return nil, err
		}
	}
	return fork, nil
}

// MarkersEnd implements topics.Forker.
func (t *localTopics) MarkersEnd(ctx context.Context, id fragment.LogID, tail fragment.LSN) (fragment.LSN, error) {
	l, err := t.s.logs.acquire(ctx, id)
	if err != nil {
		return 0, err
	}
	defer l.release()
	if err := t.s.reads.AwaitUploaded(ctx, l.read, tail); err != nil {
		return 0, err
	}
	m, err := t.s.meta.Log(id)
	if err != nil {
		return 0, err
	}
	return t.s.forks.markersEnd(l, m, tail), nil
}
